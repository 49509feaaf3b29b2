"""Plants breaks behind a facade's re-exports, and expects cargo-semver-checks to report each. tests/released/semver runs this."""

import json
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from merge_api import Json, merge

RELEASED = """
    pub struct Plain { pub a: u8 }
    pub enum Error { Lost(u8) }
    pub struct Frozen { pub a: u8 }
    pub struct Globbed;
    impl Globbed { pub fn run(&self) {} }
    pub mod logs { #[derive(Clone)] pub struct Line; }
    pub use std::time::Duration;
"""

FACADE = """
    pub use internal::{Plain, Fault as Error, logs, rest::*};
    #[deprecated] pub struct Frozen { pub a: u8 }
    pub use std::time::Duration;
"""

INTERNAL = """
    mod private { pub struct Plain { pub a: u8 } }
    pub use private::Plain;
    pub enum Fault { Lost(u8) }
    pub struct Frozen { pub a: u8, pub grown: u8 }
    pub mod rest { pub struct Globbed; impl Globbed { pub fn run(&self) {} } }
    pub mod logs { #[derive(Clone)] pub struct Line; }
"""


def document(folder: Path, name: str, source: str) -> Json:
    """Compiles a crate into the folder, and returns its rustdoc JSON. It can use the crate `internal` if that is there."""
    file = folder / f"{name}.rs"
    file.write_text(source)
    arguments = [file, "--edition=2024", "--crate-type=lib", "--cap-lints=allow", "--out-dir", folder, "-L", folder, "--extern=internal"]
    subprocess.run(["rustc", *arguments, "--emit=metadata"], check=True)
    rustdoc = ["rustdoc", *arguments, "-Zunstable-options", "--output-format=json", "--document-private-items"]
    subprocess.run(rustdoc, check=True, env=os.environ | {"RUSTC_BOOTSTRAP": "1"})
    return json.loads((folder / f"{name}.json").read_bytes())


def failed_lints(facade: str, internal: str) -> set[str]:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        before = merge([document(folder, "facade", RELEASED)], ["facade"])
        after = merge([document(folder, "internal", internal), document(folder, "facade", facade)], ["facade"])
        (folder / "before").write_text(json.dumps(before))
        (folder / "after").write_text(json.dumps(after))
        command = "cargo semver-checks --color never --release-type minor --baseline-rustdoc before --current-rustdoc after"
        result = subprocess.run(command.split(), cwd=folder, capture_output=True, text=True)
    lints = set(re.findall(r"^--- failure (\w+):", result.stdout, re.MULTILINE))
    assert bool(lints) == (result.returncode != 0), result.stderr
    return lints


class MergeTest(unittest.TestCase):
    def test_moving_items_behind_a_facade_is_no_break(self) -> None:
        self.assertEqual(failed_lints(FACADE, INTERNAL), set())

    def test_breaks_behind_each_kind_of_re_export_are_reported(self) -> None:
        internal = (
            INTERNAL.replace("Plain { pub a: u8 }", "Plain { pub a: u8, pub b: u8 }")
            .replace("Lost(u8)", "Lost(u8, u8), Late")
            .replace("pub fn run", "pub fn start")
            .replace("#[derive(Clone)]", "")
        )
        facade = FACADE.replace("pub use std::time::Duration;", "")
        expected = {
            "constructible_struct_adds_field",
            "enum_tuple_variant_field_added",
            "enum_variant_added",
            "inherent_method_missing",
            "derive_trait_impl_removed",
            "module_missing",
        }
        self.assertEqual(failed_lints(facade, internal), expected)

    def test_a_re_export_that_cannot_be_followed_is_an_error(self) -> None:
        with tempfile.TemporaryDirectory() as name:
            crate = document(Path(name), "facade", "pub use std::time::*;")
        with self.assertRaisesRegex(LookupError, "std::time"):
            merge([crate], ["facade"])


if __name__ == "__main__":
    unittest.main()
