// SPDX-License-Identifier: Apache-2.0
//! Links the kiln that pkg-config finds, or else builds one with kiln's Makefile.

use std::path::{Path, PathBuf};
use std::process::{exit, Command};
use std::{env, fs, os::unix};

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if variable("CARGO_CFG_TARGET_OS") != "linux"
        || variable("CARGO_CFG_TARGET_POINTER_WIDTH") != "64"
    {
        fail("kiln runs only on 64-bit Linux");
    }
    for name in ["PKG_CONFIG", "PKG_CONFIG_PATH", "PKG_CONFIG_LIBDIR"] {
        println!("cargo:rerun-if-env-changed={name}");
    }
    if link_installed().is_none() {
        link_built();
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|error| fail(&format!("cannot read {name}: {error}")))
}

fn fail(message: &str) -> ! {
    eprintln!("{message}");
    exit(1)
}

/// Returns what a command prints, if it succeeds.
fn output(command: &mut Command) -> Option<String> {
    let output = command.output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn pkg_config(arguments: &[&str]) -> Option<String> {
    let program = env::var_os("PKG_CONFIG").unwrap_or_else(|| "pkg-config".into());
    let wanted = format!("kiln >= {}", variable("CARGO_PKG_VERSION"));
    output(Command::new(program).args(arguments).arg(wanted))
}

fn link_installed() -> Option<()> {
    let folder = pkg_config(&["--variable=libdir"])?;
    let flags = pkg_config(&["--libs", "--static"])?;
    // Cargo cannot give a run path to the programs that depend on a crate.
    if flags.contains("-rpath") {
        println!("cargo:rerun-if-changed={folder}/libkiln.a");
        link_static(Path::new(&folder), &flags);
    } else {
        println!("cargo:rustc-link-search=native={folder}");
        println!("cargo:rustc-link-lib=dylib=kiln");
    }
    Some(())
}

fn link_static(folder: &Path, flags: &str) {
    println!("cargo:rustc-link-search=native={}", folder.display());
    println!("cargo:rustc-link-lib=static=kiln");
    for flag in flags.split_whitespace().filter(|flag| *flag != "-lkiln") {
        if let Some(name) = flag.strip_prefix("-l") {
            println!("cargo:rustc-link-lib={name}");
        }
    }
}

/// A package has kiln's sources in `native`. In the repository they surround the crate.
fn source_folder() -> PathBuf {
    let here = PathBuf::from(variable("CARGO_MANIFEST_DIR"));
    let places = [here.join("native"), here.join("../..")];
    let found = places
        .into_iter()
        .find(|place| place.join("include/kiln.h").exists());
    found.unwrap_or_else(|| {
        fail(
            "pkg-config finds no kiln, and this copy of the crate lacks kiln's sources. \
             Install kiln, or use the git URL or the package of `make crate`.",
        )
    })
}

fn make(folder: &Path) -> Command {
    let mut make = Command::new("make");
    make.current_dir(folder)
        .args(["-s", "--no-print-directory", "BUILD=build", "SYMBOLS="])
        .env_remove("MAKEFLAGS")
        .env_remove("DEBUG"); // Cargo always sets it, and the Makefile would add slow assertions
    make
}

fn make_variable(folder: &Path, name: &str) -> String {
    output(make(folder).arg(format!("print-{name}")))
        .unwrap_or_else(|| fail("cannot build kiln: GNU make is missing, or has failed"))
}

fn link_built() {
    let source = source_folder();
    // Make splits paths at blanks, so it runs among links to the sources and sees relative paths.
    let folder = PathBuf::from(variable("OUT_DIR"));
    for name in make_variable(&source, "CRATE_SOURCES").split_whitespace() {
        let (original, link) = (source.join(name), folder.join(name));
        println!("cargo:rerun-if-changed={}", original.display());
        let _ = fs::remove_file(&link);
        if let Err(error) = unix::fs::symlink(original, &link) {
            fail(&format!("cannot create {}: {error}", link.display()));
        }
    }
    let status = make(&folder)
        .args(["-j", &variable("NUM_JOBS"), "build/lib/libkiln.a"])
        .status();
    if !matches!(status, Ok(status) if status.success()) {
        fail(&format!(
            "cannot build kiln; see above. On Debian or Ubuntu it needs: apt-get install {}",
            make_variable(&folder, "DEPS_LIBRARY")
        ));
    }
    link_static(&folder.join("build/lib"), &make_variable(&folder, "LIBS"));
}
