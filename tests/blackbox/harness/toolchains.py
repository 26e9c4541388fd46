"""Builds the programs in clients/. The function for each language returns the command that runs the program."""
import functools
import os
import pathlib
import shutil
import subprocess
import sys

import pytest

CLIENTS = pathlib.Path(__file__).resolve().parents[1] / "clients"
JDBC = "/usr/share/java/postgresql.jar"
# The versions that the programs were written for.
NODE_PACKAGES = ["pg@8.23.1", "postgres@4.4.0"]


def need(program, packages):
    if shutil.which(program) is None:
        pytest.fail(f"{program} is not installed; Debian packages: {packages}")
    return program


def python(directory, file):
    return [sys.executable, CLIENTS / file]


def script(interpreter, package=None):
    return lambda directory, file: [need(interpreter, package or interpreter), CLIENTS / file]


def newest_jdbc():
    """The driver of Debian testing."""
    tool = CLIENTS.parents[2] / "tools" / "postgres-version"
    return subprocess.check_output([tool, "pgjdbc"], text=True, timeout=300).strip() + "/postgresql.jar"


def java(directory, file, driver=JDBC):
    need("javac", "default-jdk-headless")
    if not os.path.exists(JDBC):
        pytest.fail(f"{JDBC} is missing; Debian package: libpostgresql-jdbc-java")
    subprocess.run(["javac", "-cp", JDBC, "-d", directory, CLIENTS / file], check=True)
    return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{driver}:{directory}", file.removesuffix(".java")]


def golang(directory, file):
    """Debian's libraries are sources below a GOPATH."""
    need("go", "golang-go golang-github-jackc-pgx-v4-dev")
    where = {"GOPATH": "/usr/share/gocode", **os.environ, "GO111MODULE": "off", "GOFLAGS": "", "GOCACHE": f"{directory}/go"}
    subprocess.run(["go", "build", "-o", f"{directory}/app_pgx", CLIENTS / file], check=True, env=where)
    return [f"{directory}/app_pgx"]


@functools.cache
def node_packages(directory):
    """Installs the packages. Returns npm's error, if any."""
    command = ["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--fetch-retries", "1",
               "--fetch-retry-mintimeout", "1000", "--fetch-retry-maxtimeout", "5000", "--prefix", directory]
    ran = subprocess.run([*command, *NODE_PACKAGES], capture_output=True, text=True)
    return ran.returncode and (ran.stderr.splitlines()[:2] or f"exit code {ran.returncode}")


def node(directory, file):
    """Copies the program next to the packages, where Node searches for them."""
    need("node", "nodejs")
    need("npm", "npm")
    refused = node_packages(directory)
    if refused:
        pytest.fail(f"npm could not install {' and '.join(NODE_PACKAGES)}: {refused}")
    return ["node", shutil.copy(CLIENTS / file, directory)]
