"""Packages carry the licence text of a library, also if only the sources that it bundles have one."""

from formats.libraries import Library


def test_the_text_of_bundled_sources_stands_in_for_a_missing_one(folder):
    library = Library("wrapper-sys", "1.0.0", "MIT", folder, "")
    (folder / "bundled").mkdir()
    (folder / "bundled/LICENSE").write_text("of the bundled sources\n")
    assert library.texts() == ["of the bundled sources"]
    (folder / "LICENSE.txt").write_text("its own\n")
    assert library.texts() == ["its own"]
