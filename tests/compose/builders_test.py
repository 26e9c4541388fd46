"""The stages of the Dockerfile that provide the program, with BuildKit and with the legacy builder.

Compose 5 without buildx uses the legacy builder, which runs every stage. A checkout then failed for lack of a prebuilt program, and an
installed package for lack of sources. The compiler's image is a mock here; `make check-all` compiles in Docker.
"""
from __future__ import annotations

import json
import os
import pathlib
import shutil
import subprocess
import uuid
from typing import Iterator

import pytest

from stack import ROOT, docker

BUILDERS = pytest.mark.parametrize("buildkit", ["0", "1"], ids=["legacy", "buildkit"])
COMPILER = "gcc:16-trixie"
# Its cmake writes its arguments to the program's path.
MOCK_COMPILER = r"""FROM debian:trixie-slim
RUN cd /usr/local/bin && ln -s /bin/true apt-get && ln -s /bin/true strip \
 && printf '#!/bin/sh\nmkdir -p build/release/bin && echo "$*" >> build/release/bin/pgdba\n' > cmake && chmod +x cmake
"""


@pytest.fixture
def image() -> Iterator[str]:
    name = f"pgdba-builders-test:{uuid.uuid4().hex}"
    yield name
    docker("rmi", name, f"{name}-compiler", check=False)


def write_files(context: pathlib.Path, *names: str) -> None:
    for name in names:
        (context / name).parent.mkdir(parents=True, exist_ok=True)
        (context / name).write_text(name)


def build_program(context: pathlib.Path, image: str, buildkit: str, settings: dict[str, str]) -> str:
    """Builds the stages up to `binary` with the deployment's arguments. Returns the contents of the program."""
    project = context / "deployments" / "docker"
    project.mkdir(parents=True)
    shutil.copy(ROOT / "deployments/docker/docker-compose.yml", project)
    (project / "Dockerfile").write_text((ROOT / "deployments/docker/Dockerfile").read_text().replace(COMPILER, f"{image}-compiler"))
    (project / "docker-compose.override.yml").write_text(json.dumps({"services": {"check-env": {"image": image, "build": {"target": "binary"}}}}))
    environment = {name: value for name, value in os.environ.items() if name != "PGDBA_BINARY"}
    environment |= {"DOCKER_BUILDKIT": buildkit, "POSTGRES_PASSWORD": "unused", "REPLICATION_PASSWORD": "unused", **settings}
    built = subprocess.run(["docker", "compose", "build", "check-env"], cwd=project, env=environment, capture_output=True, text=True, timeout=300)
    assert built.returncode == 0, built.stdout + built.stderr
    assert buildkit == "1" or "Step 1/" in built.stdout + built.stderr, "the legacy builder was not used"
    return str(docker("run", "--rm", "--network", "none", image, "cat", "/pgdba"))


@BUILDERS
def test_a_prebuilt_program_needs_no_sources_and_no_compiler(tmp_path: pathlib.Path, image: str, buildkit: str) -> None:
    write_files(tmp_path, "build/image/pgdba")
    assert build_program(tmp_path, image, buildkit, {"PGDBA_BINARY": "prebuilt"}) == "build/image/pgdba"


@BUILDERS
def test_a_checkout_needs_no_prebuilt_program_and_allows_warnings(tmp_path: pathlib.Path, image: str, buildkit: str) -> None:
    subprocess.run(["docker", "build", "--quiet", "--tag", f"{image}-compiler", "-"], input=MOCK_COMPILER, text=True, check=True, timeout=120,
                   env={**os.environ, "DOCKER_BUILDKIT": "0"})
    write_files(tmp_path, "CMakeLists.txt", "CMakePresets.json", "cmake/file", "src/file", "sim/file", "deployments/monitoring/file")
    assert "-DPGDBA_WERROR=OFF" in build_program(tmp_path, image, buildkit, {}).split()
