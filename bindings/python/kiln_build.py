# SPDX-License-Identifier: Apache-2.0
"""The build backend (PEP 517) of the Python package.  It needs only the standard library.

A wheel contains the package, its libraries, and the commands kiln and gigatest, built by make.
An sdist contains kiln's source tree.  If this folder has been copied out of the tree, the wheel
contains the package alone, which then uses the system's libkiln.

`python3 kiln_build.py DIR` writes both to DIR.
"""
import base64
import hashlib
import io
import os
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
PROJECT = tomllib.loads((HERE / "pyproject.toml").read_text("utf-8"))["project"]
STEM = f"{PROJECT['name']}-{PROJECT['version']}"


def _metadata() -> bytes:
    fields = {
        "Metadata-Version": "2.1", "Name": PROJECT["name"], "Version": PROJECT["version"],
        "Summary": PROJECT["description"], "License": PROJECT["license"]["text"],
        "Requires-Python": PROJECT["requires-python"], "Description-Content-Type": "text/markdown"}
    head = "".join(f"{name}: {value}\n" for name, value in fields.items())
    return f"{head}\n".encode() + (HERE / "README.md").read_bytes()


def _native_files() -> dict[str, bytes]:
    """Build the library and the commands, and return them by their paths in the wheel."""
    with tempfile.TemporaryDirectory() as folder:
        if subprocess.run(["sh", BUNDLE, folder], check=False).returncode != 0:
            sys.exit("kiln: the build of the library failed; the cause is printed above")
        return {("kiln/" if ".so" in path.suffixes else f"{STEM}.data/scripts/") + path.name:
                path.read_bytes() for path in sorted(Path(folder).iterdir())}


def _record_line(name: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(data)}\n"


def build_wheel(wheel_directory: str, config_settings: object = None,
                metadata_directory: str | None = None) -> str:
    """Write the wheel and return its file name."""
    native = _native_files() if BUNDLE.exists() else {}
    platform = sysconfig.get_platform().replace("-", "_").replace(".", "_") if native else "any"
    tag, info = f"py3-none-{platform}", f"{STEM}.dist-info"
    sources = [*sorted((HERE / "kiln").rglob("*.py")), HERE / "kiln" / "py.typed"]
    files = {str(path.relative_to(HERE)): path.read_bytes() for path in sources} | native
    if native:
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
            entry.external_attr = (stat.S_IFREG | (0o755 if name in native else 0o644)) << 16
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
