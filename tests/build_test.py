"""tools/build in a small CMake project whose program takes a second to write."""
import pathlib
import shutil
import subprocess

from blackbox.harness.waiting import wait_until

TOOLS = pathlib.Path(__file__).resolve().parent.parent / "tools"
FILES = {
    "CMakePresets.json": """{"version": 3, "configurePresets": [{"name": "release", "generator": "Ninja", "binaryDir": "build/release"}],
                             "buildPresets": [{"name": "release", "configurePreset": "release"}]}""",
    "CMakeLists.txt": """cmake_minimum_required(VERSION 4.4)
                         project(slow NONE)
                         add_custom_command(OUTPUT bin/pgdba COMMAND sh ${CMAKE_SOURCE_DIR}/link)
                         add_custom_target(pgdba DEPENDS ${CMAKE_BINARY_DIR}/bin/pgdba)""",
    "link": "echo first half > bin/pgdba; sleep 1; echo second half >> bin/pgdba",
}


def test_concurrent_builds_install_a_complete_program(tmp_path):
    (tmp_path / "tools").mkdir()
    for name in ("build", "environment"):
        shutil.copy(TOOLS / name, tmp_path / "tools")
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    build = [tmp_path / "tools" / "build", "release"]

    with subprocess.Popen(build) as first:
        wait_until("the first build starts to link", 20, (tmp_path / "build/release/bin/pgdba").exists)
        subprocess.run(build, check=True, timeout=60)
        assert first.wait(60) == 0
    assert (tmp_path / "bin/pgdba").read_text() == "first half\nsecond half\n"
