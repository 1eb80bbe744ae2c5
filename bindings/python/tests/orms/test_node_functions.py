# SPDX-License-Identifier: Apache-2.0
"""The functions of untrusted SQL, which nodes run, against Python's own."""
import datetime as dt
import hashlib
import os
import random
import re
import statistics
import tempfile
import unittest
import uuid
import warnings
import zoneinfo

import kiln

COUNT = 100000 if os.environ.get("KILN_TEST_LONG") else 4000
LETTERS = "aAbkKsſiIıİéÉσςΣ_1٣² \n\r\x0b\x1c\x85-]{,}:\0"
PARTS = [*LETTERS, *r"""
    . ^ $ | | * + ? *? +? ?? {2} {,1} {1,} {1,2}? {} ( ( ) ) ) (?: (?= (?! (?<= (?<! (?P<n> (?P=n)
    \1 \d \D \s \S \w \W \b \B \A \Z \v \x41 \u0130 \101 \0 \. \q \K \p{L} [ [^ ] [a-k] [^\W\d]
    [\S\n] [[:alpha:]] [İ-ı] (?i: (?-i: (?a: (?s: (?m: (?x: (?#x) # (*ANY) (?R)""".split()]


class Functions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.work = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.client = cls.enterClassContext(kiln.connect(cls.work + "/db"))
        cls.client.create()

    def value(self, expression, *values):
        return list(self.client.sql("SELECT " + expression, values))[0][0]

    def test_random_patterns(self):
        rng, compared = random.Random(1), 0
        for _ in range(COUNT):
            pattern = rng.choice(["", "", "(?i)", "(?i)", "(?ms)", "(?ai)", "(?x)"]) + "".join(
                rng.choices(PARTS, k=rng.randrange(1, 5)))
            texts = ["".join(rng.choices(LETTERS, k=rng.randrange(1, 5))) for _ in range(12)]
            try:
                with warnings.catch_warnings(action="ignore"):
                    expected = "".join(str(int(bool(re.search(pattern, each)))) for each in texts)
            except re.error:
                expected = None
            try:
                found = self.value("''" + "".join(
                    f" || (?{n} REGEXP ?13)" for n in range(1, 13)), *texts, pattern)
            except kiln.Error as error:
                self.assertRegex(str(error), "REGEXP cannot use the pattern")
                found = None
            if found is not None or not re.search(r"\\1|\(\?P=", pattern):
                self.assertEqual(found, expected, (pattern, texts))
            compared += found is not None
        self.assertGreater(compared, COUNT / 4)

    def test_a_number_is_matched_as_python_writes_it(self):
        for number in 0.1 + 0.2, 1e16, 1e15, 1.5e-5, 0.00012, -0.0, 120.0, 12.5, -7, float("inf"):
            self.assertEqual(self.value("? REGEXP ?", number, f"^{re.escape(str(number))}$"), 1,
                             number)

    def test_a_pattern_has_limits(self):
        for text, pattern, cause in [("a" * 60 + "!", "^(a|aa)+$", "20 million steps"),
                                     ("a" * 3000, "a.*a.*[bc]", "20 million steps"),
                                     ("ab" * 10**6, "^(a|b)*$", "16 MiB"),
                                     ("a", "a" * 8193, "8,192 bytes"), ("a", "(" * 99, "nested")]:
            with self.subTest(pattern[:20]), self.assertRaisesRegex(kiln.Error, cause):
                self.value("? REGEXP ?", text, pattern)

    def test_the_deadline_ends_a_search_of_few_steps(self):
        with self.assertRaises(kiln.TimedOutError):  # it would take hours
            self.client.options(timeout=0.3).sql(
                "SELECT printf('%.4000000c', 'a') REGEXP 'a*+[bc]'")

    def test_every_time_zone(self):
        rng = random.Random(2)
        for name in sorted(zoneinfo.available_timezones()):
            if re.search(r"[+-]\d\d$", name):  # Django takes that for an offset
                continue
            zone = zoneinfo.ZoneInfo(name)
            times = [dt.datetime(rng.choice([1800, rng.randrange(1900, 2040), 2400]), month,
                                 rng.randrange(1, 29), rng.randrange(24)) for month in range(1, 13)]
            if name in ("Europe/Dublin", "Australia/Lord_Howe", "America/Nuuk"):
                times += [dt.datetime(year, month, 24) + dt.timedelta(minutes=30 * step)
                          for year in (2021, 2100) for month in (3, 10) for step in range(16 * 48)]
            for source, target in (dt.timezone.utc, zone), (zone, dt.timezone.utc):
                expected = [str(each.replace(tzinfo=source).astimezone(target).replace(tzinfo=None))
                            for each in times]
                found = self.client.sql(
                    "SELECT django_datetime_trunc('second', value, ?, ?) FROM json_each(?)",
                    [str(target), str(source), str(list(map(str, times))).replace("'", '"')])
                self.assertEqual([row[0] for row in found], expected, (source, target))
        for name in "Nowhere", "../../../etc/passwd", "/etc/localtime", "Europe", "tzdata.zi":
            with self.subTest(name), self.assertRaisesRegex(kiln.Error, "no time zone"):
                self.value("django_datetime_cast_date('2020-01-01 00:00:00', ?, 'UTC')", name)

    def test_timestamps_that_django_has_not_written(self):
        """Its own functions read the first ones, and raise an error for one without seconds."""
        calls = ["django_datetime_cast_time(?, 'Asia/Tokyo', 'UTC')",
                 "django_format_dtdelta('+', ?, 1)", "django_date_extract('day', ?)"]
        for text in " 2020-03-01 01:02:03.000004", "2020-03-01 01:02:03.000004Z":
            self.assertEqual([self.value(call, text) for call in calls],
                             ["10:02:03.000004", "2020-03-01 01:02:03.000005", 1])
        for call in calls:
            self.assertIsNone(self.value(call, "2020-03-01 01:02:03Z"))
            self.assertRaisesRegex(kiln.Error, "seconds", self.value, call, "2020-03-01 01:02")

    def test_a_quotient_of_long_durations_is_that_of_python(self):
        for left, right in (-1, -5123641227456029200), (-86400000000, -2384540080712371126):
            self.assertEqual(self.value("django_format_dtdelta('/', ?, ?)", left, right),
                             left / right)

    def test_texts(self):
        for text in "", "ab", "é\0😀x":
            self.assertEqual(self.value("reverse(?)", text), text[::-1])
            for name in "md5", "sha1", "sha224", "sha256", "sha384", "sha512":
                self.assertEqual(self.value(name + "(?)", text),
                                 hashlib.new(name, text.encode()).hexdigest())
            for length in -9, -1, 0, 1, 4, 9:
                self.assertEqual(self.value("repeat(?, ?)", text, length), text * length)
                for fill in "", "ü-":
                    right = (text + fill * length)[:length]
                    left = right if length <= len(text) else right[len(text):] + text
                    self.assertEqual([self.value(f"{side}pad(?, ?, ?)", text, length, fill)
                                      for side in "lr"], [left, right])
        for expression in "repeat('ab', 1 << 62)", "lpad('', 1 << 40, 'x')":
            self.assertRaises(kiln.TooBigError, self.value, expression)
        self.assertRaisesRegex(kiln.Error, "must be a text", self.value, "md5(1)")
        for version in 4, 7:
            self.assertEqual(uuid.UUID(self.value(f"uuidv{version}()")).version, version)

    def test_aggregates(self):
        rng = random.Random(3)
        for data in [[rng.gauss(1e9, 1) for _ in range(n)] for n in range(2, 40)] + [[3, 1, 4, 1]]:
            rows = "(VALUES " + ", ".join(["(?)"] * len(data)) + ")"
            for name, function in [("var_pop", statistics.pvariance),
                                   ("var_samp", statistics.variance),
                                   ("stddev_pop", statistics.pstdev),
                                   ("stddev_samp", statistics.stdev)]:
                self.assertEqual(self.value(f"{name}(column1) FROM {rows}", *data), function(data))
        self.assertEqual([self.value(f"{name}(column1) FROM (VALUES (6), (NULL), (3))")
                          for name in ("bit_and", "bit_or", "bit_xor", "any_value")], [2, 7, 5, 6])
