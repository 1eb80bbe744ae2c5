# SPDX-License-Identifier: Apache-2.0
"""Backups and their restore."""
import ctypes as ct
import io
import os
import stat
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, BinaryIO

from . import _native as c
from ._library import (EPOCH, Callbacks, InvalidError, Path, Progress, as_bytes, as_path, check,
                       lib, microseconds, sized, unsigned)
from ._secret import Secret, native_secret

Source = Path | BinaryIO

_PATHS = (str, bytes, os.PathLike)


@dataclass(frozen=True)
class BackupInfo:
    """The manifest of a backup.  `stream_bytes` is known only to who has written it, else 0."""
    txn_id: int
    incremental: bool
    compressed: bool
    begun: datetime
    database_bytes: int
    stream_bytes: int
    encrypted: bool = False


@dataclass(frozen=True)
class RestoreReport:
    """The last commit of the result, the earliest and latest within reach, and those replayed.

    time: of the last commit of the result, or None if the log does not record it.
    other_histories: not 0 if the log also has histories that were not replayed.
    restored_segments: archived segments of databases that were restored from this one.
    clock_back, clock_jump: the largest steps of the writer's clock in the log that was read.
    clock_back_txn_id, clock_jump_txn_id: the first commit after each step, or 0.
    """
    txn_id: int
    first_txn_id: int
    last_txn_id: int
    commits: int
    time: datetime | None = None
    other_histories: int = 0
    restored_segments: int = 0
    clock_back: timedelta = timedelta(0)
    clock_back_txn_id: int = 0
    clock_jump: timedelta = timedelta(0)
    clock_jump_txn_id: int = 0


def _duration(ns: int) -> timedelta:
    return timedelta(microseconds=ns // 1000)


def _manifest(path: Path) -> c.kiln_backup_info:
    info = sized(c.kiln_backup_info)
    check(lib.kiln_backup_info_read(as_path(path) or b"", ct.byref(info)))
    return info


def _described(info: c.kiln_backup_info) -> BackupInfo:
    return BackupInfo(info.txn_id, bool(info.flags & c.KILN_BACKUP_INCREMENTAL),
                      bool(info.flags & c.KILN_BACKUP_COMPRESSED),
                      EPOCH + _duration(info.begun_ns), info.database_bytes, info.stream_bytes,
                      bool(info.flags & c.KILN_BACKUP_ENCRYPTED))


def backup_info(path: Path) -> BackupInfo:
    """The manifest of the backup in a file."""
    return _described(_manifest(path))


def prune_archive(archive_dir: Path, backup: Path, *, dry_run: bool = False) -> list[str]:
    """Remove the archived segments that no restore from this backup needs; return their names."""
    callbacks, manifest, names = Callbacks(), _manifest(backup), []
    options = sized(c.kiln_prune_options, flags=c.KILN_PRUNE_DRY_RUN if dry_run else 0,
                    backup=ct.addressof(manifest),
                    removed=callbacks.wrap(c.kiln_prune_options_removed,
                                           lambda name: names.append(os.fsdecode(name))))
    callbacks.check(lib.kiln_archive_prune(as_path(archive_dir) or b"", ct.byref(options), None))
    return names


def _is_regular_file(file: BinaryIO) -> bool:
    """Do its bytes go unchanged to a regular file?  A subclass may transform them."""
    raw = file.raw if type(file) in (io.BufferedWriter, io.BufferedRandom) else file  # type: ignore
    return type(raw) is io.FileIO and stat.S_ISREG(os.fstat(raw.fileno()).st_mode)


def write_backup(db: ct.c_void_p, options: c.kiln_backup_options, callbacks: Callbacks,
                 target: Source, since: Path | None) -> BackupInfo:
    if isinstance(target, _PATHS):
        options.path = as_path(target)
    elif _is_regular_file(target):  # the library restricts its mode to that of the database
        target.flush()
        options.descriptor = target.fileno()
    else:
        file = target

        def write(data: int, size: int) -> None:
            rest = ct.string_at(data, size)
            while rest:
                count = file.write(rest)  # a raw file may take a part, or None at all
                rest = rest[count or 0:] if isinstance(file, io.RawIOBase) else b""

        options.write = callbacks.wrap(c.kiln_backup_options_write, write)
    earlier, info = None if since is None else _manifest(since), sized(c.kiln_backup_info)
    options.since = None if earlier is None else ct.addressof(earlier)
    callbacks.check(lib.kiln_backup(db, ct.byref(options), ct.byref(info)))
    return _described(info)


def restore_options(archive_dir: Path | None, until: datetime | int | None,
                    **members: object) -> c.kiln_restore_options:
    options = sized(c.kiln_restore_options, archive_dir=as_path(archive_dir), **members)
    if isinstance(until, datetime):
        options.target = c.KILN_RESTORE_TIME
        options.target_value = unsigned(microseconds(until) * 1000 + 999)  # to its last ns
    elif until is not None:
        options.target, options.target_value = c.KILN_RESTORE_TXN, unsigned(until)
    return options


def read_backups(backups: Source | Sequence[Source], options: c.kiln_restore_options,
                 secret: Secret | None, progress: Progress | None,
                 call: Callable[[], Any]) -> None:
    """Set the sources in `options`, and make the call that reads them."""
    sources = list(backups) if isinstance(backups, (list, tuple)) else [backups]

    def read(index: int, target: int, wanted: int, count_out: int) -> None:
        piece = as_bytes(sources[index].read(wanted))
        if len(piece) > wanted:
            raise InvalidError("the file gives more bytes than it is asked for")
        ct.memmove(target, piece, len(piece))
        ct.c_size_t.from_address(count_out).value = len(piece)

    callbacks = Callbacks()
    paths = (ct.c_char_p * len(sources))(*(as_path(source) if isinstance(source, _PATHS) else None
                                           for source in sources))
    options.paths, options.count, options.descriptor = ct.addressof(paths), len(paths), -1
    options.read = callbacks.wrap(c.kiln_restore_options_read, read)
    options.progress = callbacks.wrap(c.kiln_restore_options_progress,
                                      progress or (lambda done, total: None))
    with native_secret(secret) as options.secret:
        callbacks.check(call())


def _restore(path: bytes | None, backups: Source | Sequence[Source],
             options: c.kiln_restore_options, secret: Secret | None,
             progress: Progress | None) -> RestoreReport:
    report = sized(c.kiln_restore_report)
    read_backups(backups, options, secret, progress, lambda: (
        lib.kiln_backup_verify(ct.byref(options), ct.byref(report)) if path is None
        else lib.kiln_restore(path, ct.byref(options), ct.byref(report))))
    return RestoreReport(report.txn_id, report.first_txn_id, report.last_txn_id, report.commits,
                         EPOCH + _duration(report.txn_ns) if report.txn_ns else None,
                         report.other_histories, report.restored_segments,
                         _duration(report.clock_back_ns), report.clock_back_txn_id,
                         _duration(report.clock_jump_ns), report.clock_jump_txn_id)


def restore(path: Path, backups: Source | Sequence[Source], *, archive_dir: Path | None = None,
            lost_rfl_dir: Path | None = None, rfl_dir: Path | None = None,
            until: datetime | int | None = None, dry_run: bool = False,
            secret: Secret | None = None, progress: Progress | None = None) -> RestoreReport:
    """Make a new database from a backup, or from a list: a full one, then incremental ones.

    archive_dir, lost_rfl_dir: the archived and the last log, which are replayed behind them.
    until: a time, or the id of a transaction; without it, all that there is.
    rfl_dir: where the new log lives.  dry_run: read and verify everything, and make nothing.
    secret: of any one of the encrypted backups.  The new database has it too.
    """
    options = restore_options(archive_dir, until, flags=c.KILN_RESTORE_DRY_RUN if dry_run else 0,
                              lost_rfl_dir=as_path(lost_rfl_dir), rfl_dir=as_path(rfl_dir))
    return _restore(as_path(path) or b"", backups, options, secret, progress)


def verify_backup(backups: Source | Sequence[Source], *, archive_dir: Path | None = None,
                  secret: Secret | None = None, progress: Progress | None = None) -> RestoreReport:
    """Verify every checksum and page of backups, and the archived log if it is named."""
    options = sized(c.kiln_restore_options, archive_dir=as_path(archive_dir))
    return _restore(None, backups, options, secret, progress)
