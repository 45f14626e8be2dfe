"""The package agrees with the C sources, and says what to install if the library is unusable."""

import ctypes
import os
import pickle
import re
import subprocess
import sys
import unittest
from pathlib import Path

import cairn
from cairn import _errors, _native


def facts():
    for name, item in vars(_native).items():
        if name.isupper() and isinstance(item, int):
            yield f"CAIRN_{name} == {item}"
        elif isinstance(item, type) and item.__base__ is ctypes.Structure:
            struct = f"struct {item.__name__}"
            yield f"sizeof({struct}) == {ctypes.sizeof(item)}"
            for member, field in vars(item).items():
                if hasattr(field, "offset"):
                    yield f"offsetof({struct}, {member.rstrip('_')}) == {field.offset}"
                    yield f"sizeof((({struct} *)0)->{member.rstrip('_')}) == {field.size}"


class Native(unittest.TestCase):
    def test_constants_offsets_and_sizes(self):
        lines = [f'_Static_assert({fact}, "{fact}");' for fact in facts()]
        self.assertGreater(len(lines), 250)
        subprocess.run("cc -include src/client/cairn.h -fsyntax-only -x c -".split(),
                       input="\n".join(lines), text=True, check=True)

    def test_version(self):
        self.assertIn(f'"{cairn.__version__}"', Path("src/base/version.h").read_text())

    def test_every_error_is_an_exception(self):
        table = Path("src/tbl/errors.def").read_text()
        rows = re.findall(r"^ERROR\((\w+), *(\d+), *(\w+)", table, re.M)
        self.assertLess(set(_errors._CLASSES), {row[0] for row in rows})
        for name, number, retry in rows:
            error = pickle.loads(pickle.dumps(_errors.exception(-int(number), "test")))
            self.assertEqual(error.name, name)
            self.assertEqual(isinstance(error, cairn.UnknownOutcome), retry == "UNKNOWN", name)
            self.assertEqual(isinstance(error, cairn.Error), retry != "UNKNOWN", name)

    def test_unusable_library(self):
        for path, reason in ("/nonexistent.so", "No such file"), ("libm.so.6", "too old"):
            run = subprocess.run([sys.executable, "-c", "import cairn"], capture_output=True,
                                 text=True, env={**os.environ, "CAIRN_LIBRARY": path})
            self.assertRegex(run.stderr, f"ImportError: .*install the package libcairn1.*{reason}")
