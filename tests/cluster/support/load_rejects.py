# SPDX-License-Identifier: Apache-2.0
"""Checks --rejects against a model: each row of the input is stored or listed, and only once.

usage: load_rejects.py KILN kinds|kills DATABASE...   (see test_load_rejects.sh)
"""
import csv
import gzip
import json
import os
import random
import subprocess
import sys

KILN, MODE, DATABASES = sys.argv[1], sys.argv[2], sys.argv[3:]
SEED = int(os.environ.get("KILN_SEED", "1"), 0)
FAULTS = {"container": ["syntax", "bytes", "type", "duplicate"],
          "table": ["syntax", "bytes", "check", "duplicate"],
          "child": ["syntax", "check", "duplicate", "orphan"]}
CAUSES = {"syntax": "", "bytes": "UTF-8", "type": "many", "check": "CHECK", "duplicate": "unique",
          "orphan": "FOREIGN KEY"}


def kiln(*words, status=0, given=None):
    done = subprocess.run([KILN, *words], capture_output=True, input=given, timeout=600)
    errors = done.stderr.decode(errors="replace")
    assert (done.returncode == 0) == (status == 0), (SEED, words, done.returncode, errors)
    return done.stdout.decode() if status == 0 else errors


def define(db, name, kind):
    if kind == "container":
        kiln("container", "define", db, name, "--create")
        kiln("field", "define", db, "--container", name, "code:text", "amount:int")
        kiln("index", "define", db, f"{name}_code", name, "code", "--unique")
        return
    parent = "REFERENCES shops" if kind == "child" else ""
    kiln("sql", db, "--create", "CREATE TABLE IF NOT EXISTS shops(id INTEGER PRIMARY KEY)")
    kiln("sql", db, "INSERT OR IGNORE INTO shops VALUES (1)")
    kiln("sql", db, f"CREATE TABLE {name}(n INTEGER, code TEXT UNIQUE, note TEXT, "
         f"amount INTEGER CHECK (amount >= 0), shop INTEGER {parent})")


def row_text(form, n, fault=None):
    note = ["=1+1", "'a", "two\nlines", 'a "b"', "x"][n % 5]
    code = "first" if fault == "duplicate" else f"c{n}"
    amount = {"type": "many", "check": -1}.get(fault, n)
    shop = 9 if fault == "orphan" else 1
    if form == "csv":
        text = f'{n},{code},"{note.replace(chr(34), 2 * chr(34))}",{amount},{shop}'
        text = [text + ",more", text.rpartition(",")[0], text.replace('",', '"!,')][n % 3] \
            if fault == "syntax" else text
    else:
        text = json.dumps(dict(n=n, code=code, note=note, amount=amount, shop=shop))
        text = [text[:-1], text[:14], "nonsense"][n % 3] if fault == "syntax" else text
    return text.replace(code, code + "\udcff") if fault == "bytes" else text


def generate(folder, kind, rows, faults, chance):
    """Returns the good rows, and the bad ones: {(file, line): (n, form, fault)}."""
    os.mkdir(folder)
    good, bad = [], {}
    chosen = dict(zip(chance.sample(range(3 * rows), faults), FAULTS[kind] * faults))
    chosen |= {rows - 1: "duplicate", 2 * rows - 1: "syntax", 2 * rows + 1: "duplicate"}
    for index, name in enumerate(["a.csv", "b.jsonl", "c.csv.gz"]):
        form, path = name.split(".")[1], f"{folder}/{name}"
        lines = ["n,code,note,amount,shop"] if form == "csv" else []
        line = len(lines) + 1
        for n in range(index * rows, (index + 1) * rows):
            lines.append(row_text(form, n, chosen.get(n)))
            if n in chosen:
                bad[path, line] = n, form, chosen[n]
            else:
                good.append(n)
            line += lines[-1].count("\n") + 1
        with (gzip.open if name.endswith(".gz") else open)(path, "wb") as out:
            out.write("\n".join(lines + [""]).encode(errors="surrogateescape"))
    return good, bad


def entries(path):
    with open(path, newline="", errors="surrogateescape") as given:
        return list(csv.DictReader(given))


def stored(db, name):
    text = kiln("sql", db, f"SELECT n FROM {name} WHERE code <> 'first' ORDER BY n", "--csv")
    return [int(word) for word in text.split()[1:]]


def verify(db, name, listed, good, bad):
    rows = [entry for entry in entries(listed) if entry["row"] != "0"]
    places = sorted((entry["rejected_file"], int(entry["line"])) for entry in rows)
    assert places == sorted(bad), (SEED, db, name, len(places), set(places) ^ set(bad))
    for entry in rows:
        n, form, fault = bad[entry["rejected_file"], int(entry["line"])]
        assert entry["text"] == "'" + row_text(form, n, fault), entry
        assert CAUSES[fault].lower() in entry["cause"].lower(), (fault, entry)
    assert stored(db, name) == good, (SEED, db, name)
    assert os.stat(listed).st_mode & 0o777 == 0o600 and not os.path.exists(listed + ".part")


def correct_and_load(db, name, listed, good, bad):
    """Python's csv module stands for a spreadsheet, which quotes and ends lines in its own way."""
    rows = entries(listed)
    for entry in rows:
        if entry["row"] != "0":
            n, form, _ = bad[entry["rejected_file"], int(entry["line"])]
            entry["text"] = "'" + row_text(form, n)
    with open(listed, "w", newline="", encoding="utf-8-sig") as out:
        writer = csv.DictWriter(out, list(rows[0]), delimiter=";")
        writer.writeheader()
        writer.writerows(rows)
    assert kiln("record", "load", db, name, listed) == f"{len(bad)}\n"
    assert stored(db, name) == list(range(len(good) + len(bad)))
    notes = kiln("sql", db, f"SELECT count(DISTINCT note) FROM {name}", "--csv")
    assert notes.split()[-1] == "5", notes


def prepare(db, name, kind):
    define(db, name, kind)
    kiln("record", "load", db, name, "--create", given=b'{"n":-1,"code":"first"}')


def check_kinds(db, tag, chance):
    for kind in FAULTS:
        name, folder, listed = kind + "1", f"{tag}_{kind}", f"{tag}_{kind}.csv"
        good, bad = generate(folder, kind, 300, 12, chance)
        prepare(db, name, kind)
        load = ["record", "load", db, name, folder, "--rejects", listed]
        assert "(--max-rejects)" in kiln(*load, "--max-rejects", "7", status=1)
        assert not os.path.exists(listed)
        assert json.loads(kiln(*load, "--json"))["rejected"] == len(bad)
        verify(db, name, listed, good, bad)
        assert kiln(*load) == "0\n"
        verify(db, name, listed, good, bad)
        correct_and_load(db, name, listed, good, bad)


def check_pipe(db, tag):
    prepare(db, "piped", "container")
    given = b"n,code\n1,a\n2,first\n3,b,c\n4,d\n"
    load = ["record", "load", db, "piped", "-", "--rejects", f"{tag}_pipe.csv", "--source-columns"]
    assert kiln(*load, given=given) == "2\n"
    found = sorted((entry["line"], entry["text"]) for entry in entries(f"{tag}_pipe.csv")[1:])
    assert found == [("3", "'2,first"), ("4", "'3,b,c")], found
    places = kiln("sql", db, "SELECT source_file || source_line FROM piped WHERE n > 0 ORDER BY n",
                  "--json")
    assert [list(json.loads(line).values()) for line in places.splitlines()] == [["-2"], ["-5"]]


def check_blame(db, tag):
    """Without --rejects, the error names the duplicate's own file, line and value."""
    os.mkdir(folder := f"{tag}_blame")
    with open(f"{folder}/bad.csv", "w") as out:
        out.write('code,n\nalpha,1\n"be\nta",2\nfirst,3\n')
    with open(f"{folder}/good.csv", "w") as out:
        out.write("code,n\n" + "".join(f"k{n},1\n" for n in range(500)))
    for kind in "container", "table":
        prepare(db, f"{kind}2", kind)
        said = kiln("record", "load", db, f"{kind}2", folder, status=1).splitlines()[-1]
        assert "bad.csv" in said and "line 5" in said and "good.csv" not in said, said
        assert "first" in said or "parts" in db, said


def check_kills(db, tag, chance):
    kind = chance.choice(list(FAULTS))
    folder, listed = f"{tag}_killed", f"{tag}_killed.csv"
    good, bad = generate(folder, kind, 1000, 40, chance)
    prepare(db, "killed", kind)
    load = ["record", "load", db, "killed", folder, "--rejects", listed, "--batch", "400"]
    kills = 0
    while kills < 100:
        # The preloaded library kills the command at one of its next accesses to the list.
        step = chance.randrange(1, 12 + kills)
        done = subprocess.run([KILN, *load], capture_output=True, timeout=600, env=dict(
            os.environ, KILL_STEP=str(step), LD_PRELOAD=os.environ["KILL_PRELOAD"]))
        if done.returncode != -9:
            break
        kills += 1
    assert done.returncode == 0 and kills > 0, (SEED, db, kills, done)
    verify(db, "killed", listed, good, bad)


for number, database in enumerate(DATABASES):
    generator = random.Random(SEED * 100 + number)
    if MODE == "kills":
        check_kills(database, f"k{number}", generator)
        continue
    check_kinds(database, f"d{number}", generator)
    check_pipe(database, f"d{number}")
    check_blame(database, f"d{number}")
