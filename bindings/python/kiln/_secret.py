# SPDX-License-Identifier: Apache-2.0
"""The secret of an encrypted database (kiln_encryption.h)."""
import contextlib
import ctypes as ct
import os
from collections.abc import Callable, Iterator
from typing import Any, Self

from . import _native as c
from ._library import (Bytes, InvalidError, Path, address, as_bytes, as_path, lib, share_openssl,
                       sized)


def _checked_key(key: Bytes) -> bytes:
    data = as_bytes(key)
    if len(data) != c.KILN_SECRET_KEY_BYTES:
        raise InvalidError(f"a key must have {c.KILN_SECRET_KEY_BYTES} bytes, not {len(data)}")
    return data


def _checked_passphrase(passphrase: str | Bytes) -> bytes:
    data = None
    with contextlib.suppress(UnicodeEncodeError):  # which would hold the text
        data = (passphrase.encode(errors="surrogateescape") if isinstance(passphrase, str)
                else as_bytes(passphrase))
    if not data or b"\0" in data:
        raise InvalidError("a passphrase must be valid text, not empty, and without a zero byte")
    return data


class Secret:
    """What opens an encrypted database.  Give exactly one of key_file, key and passphrase.

    key_file: the path of a file with 32 random bytes, or 64 hexadecimal digits.
    key: such 32 bytes, or a function that returns them.  Each call that gets the secret calls the
        function once, also that of a fallback.
    passphrase: deriving its key takes about half a second for each open.
    fallback: is tried if this secret is wrong, but is never used to encrypt.

    No repr or message shows a key or a passphrase, and only key files can be pickled.
    """
    __slots__ = ("_kind", "_value", "_fallback")
    __module__ = "kiln"
    _value: bytes | Callable[[], Bytes]

    def __init__(self, *, key_file: Path | None = None,
                 key: Bytes | Callable[[], Bytes] | None = None,
                 passphrase: str | Bytes | None = None, fallback: "Secret | None" = None) -> None:
        if key_file is not None and key is None and passphrase is None:
            self._kind, self._value = "key_file", os.path.abspath(as_path(key_file) or b"")
        elif key is not None and key_file is None and passphrase is None:
            self._kind, self._value = "key", key if callable(key) else _checked_key(key)
        elif passphrase is not None and key_file is None and key is None:
            self._kind, self._value = "passphrase", _checked_passphrase(passphrase)
        else:
            raise TypeError("Secret() takes exactly one of key_file, key and passphrase")
        self._fallback = checked_secret(fallback)
        share_openssl()

    def __repr__(self) -> str:
        shown = repr(os.fsdecode(self._bytes())) if self._kind == "key_file" else "..."
        rest = "" if self._fallback is None else f", fallback={self._fallback!r}"
        return f"kiln.Secret({self._kind}={shown}{rest})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Secret) and (self._kind, self._value, self._fallback) == (
            other._kind, other._value, other._fallback)

    def __hash__(self) -> int:
        return hash(self._kind)

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: object) -> Self:
        return self

    def __reduce__(self) -> Any:
        if self._kind != "key_file":
            raise TypeError("a key or a passphrase cannot be pickled; use a key file")
        return _of_key_file, (self._value, self._fallback)

    def _bytes(self) -> bytes:
        return _checked_key(self._value()) if callable(self._value) else self._value


def _of_key_file(path: bytes, fallback: Secret | None) -> Secret:
    return Secret(key_file=path, fallback=fallback)


def checked_secret(secret: object) -> Secret | None:
    if secret is None or isinstance(secret, Secret):
        return secret
    raise TypeError(f"a secret must be a kiln.Secret, not {type(secret).__name__}; for example "
                    "kiln.Secret(key_file=...) or kiln.Secret(passphrase=...)")


@contextlib.contextmanager
def native_secret(secret: Secret | None) -> Iterator[int | None]:
    """The address of a kiln_secret, or None."""
    if checked_secret(secret) is None:
        yield None
        return
    assert secret is not None
    value = secret._bytes()
    with native_secret(secret._fallback) as fallback:
        native = sized(c.kiln_secret, fallback=fallback)
        if secret._kind == "key":
            native.callback = ct.cast(lib.kiln_secret_key_copy, c.kiln_secret_callback)
            native.context = address(value)
        else:
            setattr(native, secret._kind, value)
        yield ct.addressof(native)
