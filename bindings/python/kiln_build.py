# SPDX-License-Identifier: Apache-2.0
"""The build backend (PEP 517) of the Python package.  It needs only the standard library.

A wheel contains the package, its libraries and the commands, built by make.  With
BUNDLE_LIBRARIES=1 in the environment, it needs only the libraries of every manylinux system.
An sdist contains kiln's source tree.  If this folder has been copied out of the tree, the wheel
contains only the package and its accelerator, which then use the system's libkiln.

`python3 kiln_build.py DIR` writes both to DIR.
"""
import base64
import hashlib
import io
import os
import re
import shlex
import stat
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import tomllib
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BUNDLE = ROOT / "packaging" / "bundle.sh"
COMMAND = ROOT / "packaging" / "wheel_command.py"
PROJECT = tomllib.loads((HERE / "pyproject.toml").read_text("utf-8"))["project"]
STEM = f"{PROJECT['name']}-{PROJECT['version']}"
ACCELERATOR = "_accelerator.abi3.so"
# Other interpreters cannot load the accelerator.  Their package has no SQL.
HAS_STABLE_ABI = sys.implementation.name == "cpython" and "t" not in sys.abiflags


def _metadata() -> bytes:
    fields = {
        "Metadata-Version": "2.1", "Name": PROJECT["name"], "Version": PROJECT["version"],
        "Summary": PROJECT["description"], "License": PROJECT["license"]["text"],
        "Requires-Python": PROJECT["requires-python"], "Description-Content-Type": "text/markdown"}
    head = "".join(f"{name}: {value}\n" for name, value in fields.items())
    return f"{head}\n".encode() + (HERE / "README.md").read_bytes()


def _platform(folder: Path) -> str:
    """A wheel with all its libraries runs wherever glibc has the versions that they ask for."""
    platform = sysconfig.get_platform().replace("-", "_").replace(".", "_")
    if not (folder / "licenses").exists():
        return platform
    binaries = [path for path in folder.iterdir() if path.is_file()]
    versions = subprocess.run(["readelf", "--version-info", "--wide", *binaries], check=True,
                              stdout=subprocess.PIPE, text=True).stdout
    versions = versions.replace("GLIBC_ABI_DT_RELR", "GLIBC_2.36")
    minor = max(map(int, re.findall(r"\bGLIBC_2\.(\d+)", versions)))
    return platform.replace("linux", f"manylinux_2_{minor}", 1)


def _build_environment() -> dict[str, str]:
    """Ask for the accelerator.  This interpreter's headers come before those of the system."""
    environment, include = dict(os.environ), sysconfig.get_path("include")
    if HAS_STABLE_ABI or environment.get("BUNDLE_LIBRARIES"):
        environment["BUNDLE_PYTHON"] = "1"
    if HAS_STABLE_ABI and Path(include, "Python.h").exists():
        environment.setdefault("PYTHON_INCLUDE", include)
    return environment


def _accelerator_command(folder: str, environment: dict[str, str]) -> list[str]:
    """How to compile the accelerator outside the tree, with the headers of an installed kiln."""
    include = environment.get("PYTHON_INCLUDE", "")
    if not Path(include, "Python.h").exists():
        sys.exit("kiln cannot be built: this system lacks the header Python.h of Python 3.11 or "
                 "later.\nOn Debian or Ubuntu, run: sudo apt-get install libpython3-dev")
    flags = subprocess.getoutput("pkg-config --silence-errors --cflags kiln 2>/dev/null")
    return [*shlex.split(environment.get("CC", "cc")), "-std=c11", "-D_GNU_SOURCE", "-O2", "-fPIC",
            "-shared", "-isystem", include, *shlex.split(flags),
            *map(str, sorted(HERE.glob("*.c"))), "-o", os.path.join(folder, ACCELERATOR)]


def _native_files() -> tuple[dict[str, bytes], str]:
    """Build the native files.  Return them by their paths in the wheel, and the platform's tag."""
    if not BUNDLE.exists() and not HAS_STABLE_ABI:
        return {}, "any"
    with tempfile.TemporaryDirectory() as name:
        environment = _build_environment()
        command = (["sh", str(BUNDLE), name] if BUNDLE.exists()
                   else _accelerator_command(name, environment))
        # The descriptors stay open for make's job server.
        if subprocess.run(command, check=False, close_fds=False, env=environment).returncode != 0:
            sys.exit("kiln: the build of the native files failed; the cause is printed above")
        folder, files = Path(name), {}
        for path in sorted(folder.glob("licenses/*")):
            files[f"{STEM}.dist-info/licenses/{path.name}"] = path.read_bytes()
        for path in filter(Path.is_file, sorted(folder.iterdir())):
            files[f"kiln/{path.name}"] = path.read_bytes()
            if ".so" not in path.suffixes:
                files[f"{STEM}.data/scripts/{path.name}"] = COMMAND.read_bytes()
        return files, _platform(folder)


def _record_line(name: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(data)}\n"


def build_wheel(wheel_directory: str, config_settings: object = None,
                metadata_directory: str | None = None) -> str:
    """Write the wheel and return its file name."""
    native, platform = _native_files()
    interpreter = "cp311-abi3" if f"kiln/{ACCELERATOR}" in native else "py3-none"
    tag, info = f"{interpreter}-{platform}", f"{STEM}.dist-info"
    sources = [*sorted((HERE / "kiln").rglob("*.py")), HERE / "kiln" / "py.typed"]
    files = {str(path.relative_to(HERE)): path.read_bytes() for path in sources} | native
    if BUNDLE.exists():
        files[f"{info}/LICENSE"] = (ROOT / "LICENSE").read_bytes()
    files[f"{info}/METADATA"] = _metadata()
    files[f"{info}/entry_points.txt"] = (HERE / "entry_points.txt").read_bytes()
    files[f"{info}/WHEEL"] = (f"Wheel-Version: 1.0\nGenerator: kiln_build\nTag: {tag}\n"
                              f"Root-Is-Purelib: {'false' if native else 'true'}\n").encode()
    record = "".join(_record_line(name, data) for name, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    wheel_name = f"{STEM}-{tag}.whl"
    with zipfile.ZipFile(Path(wheel_directory, wheel_name), "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)
            mode = 0o755 if name in native and not name.startswith(info) else 0o644
            entry.external_attr = (stat.S_IFREG | mode) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return wheel_name


def _without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return entry


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    """Write the source distribution and return its file name."""
    if not BUNDLE.exists():
        sys.exit("kiln: an sdist can only be built inside kiln's source tree")
    listing = subprocess.run(["sh", ROOT / "packaging" / "source_files.sh"], check=True,
                             stdout=subprocess.PIPE).stdout
    sdist_name, metadata = f"{STEM}.tar.gz", _metadata()
    with tarfile.open(Path(sdist_directory, sdist_name), "w:gz", compresslevel=6) as sdist:
        for name in map(os.fsdecode, listing.splitlines()):
            if not name.startswith("tests/"):
                sdist.add(ROOT / name, f"{STEM}/{name}", filter=_without_owner)
        entry = tarfile.TarInfo(f"{STEM}/PKG-INFO")
        entry.size, entry.mtime = len(metadata), int((HERE / "pyproject.toml").stat().st_mtime)
        sdist.addfile(entry, io.BytesIO(metadata))
    return sdist_name


if __name__ == "__main__":
    os.makedirs(sys.argv[1], exist_ok=True)
    print(Path(sys.argv[1], build_sdist(sys.argv[1])))
    print(Path(sys.argv[1], build_wheel(sys.argv[1])))
