# SPDX-License-Identifier: Apache-2.0
"""What can be read of a damaged database."""
import ctypes as ct
import enum
from dataclasses import dataclass

from . import _native as c
from ._library import Callbacks, Path, Progress, as_path, decode, lib, sized
from ._secret import Secret, native_secret


class LossKind(enum.IntEnum):
    """What is lost; kiln_rescue(3) tells which members of Loss each kind sets."""
    NONE = c.KILN_LOSS_NONE
    KEYS = c.KILN_LOSS_KEYS
    VALUE = c.KILN_LOSS_VALUE
    COLLECTIONS = c.KILN_LOSS_COLLECTIONS
    UNPLACED = c.KILN_LOSS_UNPLACED
    COMMITS = c.KILN_LOSS_COMMITS
    HEADER = c.KILN_LOSS_HEADER
    RECORDS = c.KILN_LOSS_RECORDS
    DEFINITION = c.KILN_LOSS_DEFINITION


@dataclass(frozen=True)
class Loss:
    """A damage and what it has cost.  `kind` compares equal to a LossKind."""
    kind: int
    text: str
    name: str
    low: bytes | None
    high: bytes | None
    first: int
    last: int
    count: int


def rescue(path: Path, new_path: Path, *, rfl_dir: Path | None = None,
           secret: Secret | None = None, progress: Progress | None = None) -> list[Loss]:
    """Bring all that can be read of a database into a new one, and return what is lost.

    The old one is not changed.  rfl_dir: its log, if that is not where its header says.
    secret: of an encrypted database.  The new one has it too.
    """
    callbacks, losses = Callbacks(), []

    def tell(address: int) -> None:
        loss = c.kiln_loss.from_address(address)
        low, high = (None if key.data is None else ct.string_at(key.data, key.size)
                     for key in (loss.low, loss.high))
        losses.append(Loss(loss.kind, decode(loss.text), decode(loss.name), low, high, loss.first,
                           loss.last, loss.count))

    options = sized(c.kiln_rescue_options, rfl_dir=as_path(rfl_dir),
                    loss=callbacks.wrap(c.kiln_rescue_options_loss, tell),
                    progress=callbacks.wrap(c.kiln_rescue_options_progress,
                                            progress or (lambda done, total: None)))
    with native_secret(secret) as options.secret:
        callbacks.check(lib.kiln_rescue(as_path(path) or b"", as_path(new_path) or b"",
                                        ct.byref(options), None))
    return losses
