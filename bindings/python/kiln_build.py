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
# The stable ABI does not cover a free-threaded CPython, which gets an accelerator of its own.
IS_FREE_THREADED = "t" in sys.abiflags
ACCELERATOR = f"_accelerator.{'free-threaded' if IS_FREE_THREADED else 'abi3'}.so"
VERSION_TAG = f"cp{sys.version_info.major}{sys.version_info.minor}"
PYTHON_TAG = f"{VERSION_TAG}-{VERSION_TAG}{sys.abiflags}" if IS_FREE_THREADED else "cp311-abi3"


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


def _run(command: list[str], **variables: str) -> None:
    """The descriptors stay open for make's job server."""
    if subprocess.run(command, check=False, close_fds=False, env=os.environ | variables).returncode:
        sys.exit("kiln: the build of the native files failed; the cause is printed above")


def _accelerator_command(folder: str, include: str) -> list[str]:
    """How to compile the accelerator without make.  Outside the tree it needs an installed kiln."""
    if not Path(include, "Python.h").exists():
        sys.exit(f"kiln cannot be built: this system lacks the header Python.h in {include}.\n"
                 "On Debian or Ubuntu, run: sudo apt-get install libpython3-dev")
    flags = ([f"-I{ROOT / 'include'}"] if BUNDLE.exists()
             else shlex.split(subprocess.getoutput("pkg-config --cflags kiln 2>/dev/null")))
    return [*shlex.split(os.environ.get("CC", "cc")), "-std=c23", "-D_GNU_SOURCE", "-O2", "-s",
            "-fPIC", "-fvisibility=hidden", "-shared", "-isystem", include, *flags,
            *map(str, sorted(HERE.glob("accelerator*.c"))), "-o", os.path.join(folder, ACCELERATOR)]


def _build_into(folder: str) -> None:
    """This interpreter's headers come before those of the system, which make finds."""
    if sys.implementation.name != "cpython":
        sys.exit(f"kiln cannot be built for {sys.implementation.name}: its C module needs CPython")
    include = os.environ.get("PYTHON_INCLUDE") or sysconfig.get_path("include")
    if BUNDLE.exists() and not IS_FREE_THREADED:
        headers = {"PYTHON_INCLUDE": include} if Path(include, "Python.h").exists() else {}
        _run(["sh", str(BUNDLE), folder], BUNDLE_PYTHON="1", **headers)
        return
    command = _accelerator_command(folder, include)
    if BUNDLE.exists():
        _run(["sh", str(BUNDLE), folder])
    _run(command)


def _native_files() -> tuple[dict[str, bytes], str]:
    """Build the native files.  Return them by their paths in the wheel, and the platform's tag."""
    with tempfile.TemporaryDirectory() as name:
        _build_into(name)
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
    tag, info = f"{PYTHON_TAG}-{platform}", f"{STEM}.dist-info"
    sources = [*sorted((HERE / "kiln").rglob("*.py")), HERE / "kiln" / "py.typed"]
    files = {str(path.relative_to(HERE)): path.read_bytes() for path in sources} | native
    if BUNDLE.exists():
        files["kiln/parquet_pyarrow.py"] = (ROOT / "load/parquet/parquet_pyarrow.py").read_bytes()
        files[f"{info}/LICENSE"] = (ROOT / "LICENSE").read_bytes()
    files[f"{info}/METADATA"] = _metadata()
    files[f"{info}/entry_points.txt"] = (HERE / "entry_points.txt").read_bytes()
    files[f"{info}/WHEEL"] = (f"Wheel-Version: 1.0\nGenerator: kiln_build\nTag: {tag}\n"
                              "Root-Is-Purelib: false\n").encode()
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
