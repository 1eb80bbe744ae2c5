# SPDX-License-Identifier: Apache-2.0
"""A web service for notes, with text search.  README.md shows how to run it.

    POST /notes        add {"text": "..."}
    GET /notes         list them, 100 at a time; ?after=ID continues
    GET /notes?q=WORDS the best matches, 100 at a time; &skip=COUNT continues
    GET /notes/ID      read one
    DELETE /notes/ID   delete one
"""
import json
import os
import re
from collections.abc import Callable
from http import HTTPStatus
from itertools import islice
from typing import TypeVar
from urllib.parse import parse_qsl
from wsgiref.types import StartResponse, WSGIEnvironment

import kiln

PAGE_NOTES = 100
BODY_BYTES_MAX = 65536
WRITE_SECONDS = 20  # the longest wait for other writers
ID = "[0-9]{1,18}"
SEARCH = "SELECT record FROM kiln_search('notes', 'text', ?) ORDER BY score DESC LIMIT ? OFFSET ?"

Reply = tuple[HTTPStatus, object]
Result = TypeVar("Result")

# Each worker process imports this file, and so opens the database itself.
path = os.environ.get("NOTES_DIR", "notes.db")
if "NOTES_NODE" not in os.environ:
    db = kiln.open(path, shared=True)
else:
    others = [] if os.path.exists(path) else os.environ.get("NOTES_FOUND", "").split()
    listen, tls = os.environ["NOTES_NODE"], os.environ.get("NOTES_TLS")
    stem = f"{tls}/node-{listen.rpartition(':')[0].strip('[]')}"
    node = kiln.open_node(path, listen, shared=True, found=bool(others),
                          tls_ca=tls and f"{tls}/ca.pem", tls_cert=tls and f"{stem}.pem",
                          tls_key=tls and f"{stem}.key")
    for address in others:  # the first start of the founder
        node.lead()
        node.add(address)
    db = node.database("notes", create=True)


def write(change: Callable[[kiln.Transaction], Result]) -> Result:
    while True:
        try:
            with db.write(timeout=WRITE_SECONDS) as txn:
                return change(txn)
        except (kiln.NotLeaderError, kiln.ConflictError):
            pass  # the failure of another host or process interrupted it; nothing was committed


def define_schema(txn: kiln.Transaction) -> None:  # these calls keep what exists
    txn.container("notes", create=True)
    txn.define_index("words", "notes", [kiln.Part("text", type=str, transform="words")])


write(define_schema)


def as_json(note: kiln.Record) -> dict[str, object]:
    return {"id": note.id, "text": note["text"]}


def add_note(environ: WSGIEnvironment) -> Reply:
    body = environ["wsgi.input"].read(BODY_BYTES_MAX + 1)
    if len(body) > BODY_BYTES_MAX:
        return HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"a note may have {BODY_BYTES_MAX} bytes"
    match json.loads(body):
        case {"text": str(text)}:
            note_id = write(lambda txn: txn.container("notes").add({"text": text}))
            return HTTPStatus.CREATED, {"id": note_id, "text": text}
    raise ValueError('the body must be {"text": "..."}')


def list_notes(environ: WSGIEnvironment) -> Reply:
    query = dict(parse_qsl(environ.get("QUERY_STRING", "").encode("latin-1").decode()))
    if not all(re.fullmatch(ID, query.setdefault(name, "0")) for name in ("after", "skip")):
        raise ValueError("after must be the id of a note, and skip a count")
    after, skip = int(query["after"]), int(query["skip"])
    with db.read() as txn:
        notes = txn.container("notes")
        if "q" in query:  # no pattern is malformed, so the user's words need no escaping
            rows = txn.sql(SEARCH, (query["q"], PAGE_NOTES, skip))
            return HTTPStatus.OK, [as_json(notes[row[0]]) for row in rows]
        return HTTPStatus.OK, [as_json(note) for note in islice(notes.scan(after + 1), PAGE_NOTES)]


def get_note(note_id: int) -> Reply:
    with db.read() as txn:
        note = txn.container("notes").get(note_id)
    if note is None:
        return HTTPStatus.NOT_FOUND, "no such note"
    return HTTPStatus.OK, as_json(note)


def delete_note(note_id: int) -> Reply:
    note = write(lambda txn: txn.container("notes").pop(note_id, None))
    if note is None:
        return HTTPStatus.NOT_FOUND, "no such note"
    return HTTPStatus.OK, as_json(note)


def route(environ: WSGIEnvironment) -> Reply:
    found = re.fullmatch(f"/notes(?:/({ID}))?", environ["PATH_INFO"])
    if found is None:
        return HTTPStatus.NOT_FOUND, "no such path"
    match environ["REQUEST_METHOD"], found[1]:
        case "POST", None:
            return add_note(environ)
        case "GET", None:
            return list_notes(environ)
        case "GET", str(digits):
            return get_note(int(digits))
        case "DELETE", str(digits):
            return delete_note(int(digits))
    return HTTPStatus.METHOD_NOT_ALLOWED, "this path does not have that method"


def application(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    try:
        status, result = route(environ)
    except (ValueError, RecursionError) as error:  # malformed JSON or Unicode, or past a limit
        status, result = HTTPStatus.BAD_REQUEST, str(error)
    except kiln.Error as error:  # such as a timeout or a full disk
        print(repr(error), file=environ["wsgi.errors"])
        status, result = HTTPStatus.SERVICE_UNAVAILABLE, "the database is not available"
    body = json.dumps(result if status < 400 else {"error": result}).encode() + b"\n"
    start_response(f"{status.value} {status.phrase}", [
        ("Content-Type", "application/json"), ("Content-Length", str(len(body))),
        ("X-Content-Type-Options", "nosniff"),  # a browser must not take a note for HTML
        ("X-Worker", str(os.getpid()))])
    return [body]
