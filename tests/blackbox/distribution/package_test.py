"""The program outside of its sources: what a package holds, man pages and completion, and fresh Debian systems that have nothing else."""
import gzip
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

import pytest

from harness.cluster import PROGRAM, fresh_folder
from harness.fresh_debian import POLICY, RECORDS, FreshDebian
from harness.manual import manual
from harness.packages import TOOL, build_package, run
from harness.tree import ROOT

sys.path.insert(0, str(ROOT / "tests" / "released"))

import cli_surface  # noqa: E402

ENGINE = ROOT / "tools" / "docker-engine"


@pytest.fixture(scope="module")
def installed():
    """The files of `make install PREFIX=/opt/pgdba DESTDIR=…`."""
    directory = pathlib.Path(fresh_folder())
    run(TOOL, "install", "/opt/pgdba", directory, env={**os.environ, "PGDBA_PROGRAM": PROGRAM})
    yield directory / "opt" / "pgdba"
    shutil.rmtree(directory)


@pytest.fixture(scope="module")
def surface():
    """Every command ("pgdba cluster status") with its flags, as --help says."""
    return {command if command == "pgdba" else f"pgdba {command}": flags for command, flags in cli_surface.surface(PROGRAM).items()}


BASH = """source "$0"
compopt() { :; }
for line in "$@"; do
  COMP_WORDS=($line)
  [ "${line: -1}" != " " ] || COMP_WORDS+=("")
  COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
  _pgdba pgdba "${COMP_WORDS[COMP_CWORD]}"
  printf "%s\\n" "> $line" "${COMPREPLY[@]}"
done"""
FISH = 'source $argv[1]; for line in $argv[2..-1]; echo "> $line"; complete -C "$line"; end'


def complete(script, shell, lines):
    """What the shell offers for the last word of each line."""
    command = ["bash", "--norc", "-c", BASH] if shell == "bash" else ["fish", "--no-config", "-c", FISH]
    offers, offered = {}, set()
    for line in run(*command, script, *lines).splitlines():
        if line.startswith("> "):
            offered = offers[line[2:]] = set()
        else:
            offered.add(line.split("\t")[0])
    return offers


def test_man_pages_have_every_command_and_flag(installed, surface):
    pages = installed / "share" / "man" / "man1"
    for command, flags in surface.items():
        page = gzip.decompress((pages / f"{command.replace(' ', '-')}.1.gz").read_bytes()).decode().replace("\\-", "-")
        missing = [flag for flag in flags if not re.search(rf"(?<![\w-]){flag}(?![\w-])", page)]
        assert not missing, f"the man page of {command} lacks {missing}"
    assert len(list(pages.iterdir())) == len(surface)


def test_man_pages_are_good_roff(installed):
    pages = sorted((installed / "share" / "man" / "man1").iterdir())
    assert pages
    for page in pages:
        done = subprocess.run(["groff", "-man", "-Kutf8", "-Tutf8", "-ww", "-z"], input=gzip.decompress(page.read_bytes()), capture_output=True, timeout=20)
        assert done.returncode == 0 and not done.stderr, (page.name, done.stderr.decode()[:500])


@pytest.mark.parametrize("shell, script", [("bash", "bash-completion/completions/pgdba"), ("fish", "fish/vendor_completions.d/pgdba.fish")])
def test_completion_offers_every_command_and_flag(installed, surface, shell, script):
    script = installed / "share" / script
    offers = complete(script, shell, [f"{command} {begin}" for command in surface for begin in ("", "-")] +
                      ["pgdba status --name up -o ", "pgdba kill ", "pgdba up --name "])
    for command, flags in surface.items():
        # fish offers the long name where there are two.
        missing = [flag for flag in flags if flag not in offers[f"{command} -"] and not (shell == "fish" and re.fullmatch("-[a-zA-Z]", flag))]
        assert not missing, f"{shell} does not offer {missing} of {command}"
        below = {other.rpartition(" ")[2] for other in surface if other.rpartition(" ")[0] == command}
        assert below <= offers[f"{command} "], f"{shell} lacks a command of {command}"
    assert offers["pgdba status --name up -o "] == {"table", "json", "yaml", "tsv"}
    assert "etcd-leader" in offers["pgdba kill "]
    assert not offers["pgdba up --name "] - {""}, "files are offered for a name"


def test_completion_of_zsh_has_every_command_and_flag(installed, surface):
    script = installed / "share" / "zsh" / "site-functions" / "_pgdba"
    text = script.read_text()
    for command, flags in surface.items():
        offered = re.search(rf"^  '{command}'\) list=\(\n(.*?)^    \)", text, re.M | re.S)[1]
        missing = [flag for flag in flags if f"    '{flag}:" not in offered]
        assert not missing, f"zsh does not offer {missing} of {command}"
    run("zsh", "-n", script)


def test_examples_are_accepted(installed):
    examples = installed / "share" / "doc" / "pgdba" / "examples"
    run(PROGRAM, "agent", "--validate-config", "--ignore-listen-port", examples / "patroni.yml")


@pytest.mark.parametrize("name", ["agent", "pooler"])
def test_installed_units_differ_from_those_of_a_cluster_in_names_and_paths_only(installed, name):
    def rules(text):
        return [line for line in text.splitlines() if not re.match("#|Description|After|Assert|Exec|WorkingDirectory|ReadWritePaths", line)]

    unit = (installed / "lib" / "systemd" / "system" / f"pgdba-{name}.service").read_text()
    assert f"ExecStart=/opt/pgdba/bin/pgdba {name} " in unit
    assert rules(unit) == rules((ROOT / "tests" / "golden" / "node" / f"pgdba-prod-{name}.service").read_text())


def test_installed_program_is_also_pgbouncer_and_knows_its_compose_project(installed):
    assert "pgbouncer" in run(installed / "lib" / "pgdba" / "pgbouncer", "--help")
    project = installed / "share" / "pgdba" / "deployments" / "docker"
    assert {"docker-compose.yml", "docker-compose.override.yml", "Dockerfile", "entrypoint.sh", "healthy.sh", ".env.example",
            "monitoring.Dockerfile", "monitoring.sh"} == set(os.listdir(project))
    assert not list(installed.rglob("pgbouncer"))[1:], "one that is in the path would hide PgBouncer"


def test_up_docker_works_with_a_copy_of_the_callers_own(installed, folder):
    environment = {"PATH": os.environ["PATH"], "HOME": folder, "DOCKER_HOST": f"unix://{folder}/no-engine"}
    own = pathlib.Path(folder) / ".pgdba" / "compose"

    def up():
        done = subprocess.run([installed / "bin" / "pgdba", "up", "--docker"], capture_output=True, text=True, timeout=60, env=environment)
        assert done.returncode != 0 and "docker-compose.yml" not in done.stderr, done

    up()
    (own / "deployments" / "docker" / ".env").write_text("POSTGRES_PASSWORD=kept\n")
    (own / "deployments" / "docker" / "Dockerfile").write_text("of an older package")
    up()
    for path in (installed / "share" / "pgdba" / "deployments" / "docker").iterdir():
        assert (own / "deployments" / "docker" / path.name).read_bytes() == path.read_bytes()
    assert (own / "deployments" / "docker" / ".env").read_text() == "POSTGRES_PASSWORD=kept\n"
    assert (own / "build" / "image" / "pgdba").read_bytes() == (installed / "bin" / "pgdba").read_bytes()


def test_removal_leaves_data_and_says_where(installed, folder):
    copy = pathlib.Path(folder) / "copy"
    shutil.copytree(installed, copy, symlinks=True)
    data, home = pathlib.Path(folder) / "data", pathlib.Path(folder) / "home"
    data.mkdir()
    (home / ".pgdba").mkdir(parents=True)
    (home / ".pgdba" / "clusters.json").write_text(f'{{\n  "clusters": [\n    {{\n      "name": "a",\n      "data_dir": "{data}"\n    }}\n  ]\n}}\n')
    said = run(TOOL, "remove", copy, env={**os.environ, "HOME": str(home)})
    assert f"  {data}\n" in said and data.is_dir()
    assert not [path for path in copy.rglob("*") if not path.is_dir()], "something of the program is left"


# An ordinary user's session, and root's, on PostgreSQL's and etcd's usual ports.
SESSION = """
pgdba up
pgdba psql -- -Atc 'create table t as select 42 as answer'
eval "$(pgdba env)"
test "$(psql -Atc 'select answer from t')" = 42
test "$(psql "$PGDBA_POOLER_URL" -Atc 'select answer from t')" = 42
pgdba status --check
pgdba down --purge --yes
"""


@pytest.mark.timeout(7200)
@pytest.mark.parametrize("release", ["12", "13"])
def test_fresh_debian_with_nothing_but_the_package(release, disk_directory):
    if os.geteuid() != 0:
        pytest.skip("needs root to create a Debian tree")
    package = build_package(release)
    debian = FreshDebian(release, disk_directory)
    shutil.copy(package, debian.root / "root" / "pgdba.deb")

    debian.apt("install", "/root/pgdba.deb")
    assert "etcd" not in debian.asked(), debian.asked()
    links, clusters, settings, policy, policies = debian.services()
    assert not [link for link in links if "etcd" in link], links
    assert (clusters, settings, policy, len(policies)) == ([], [], RECORDS, 1)

    debian.run("useradd", "--create-home", "somebody")
    debian.run("su", "-", "somebody", "-c", f"set -e\n{SESSION}")
    debian.run("su", "-", "-c", f"set -e\n{SESSION}")

    debian.run("su", "-", "somebody", "-c", "pgdba up && pgdba down")
    assert "  /home/somebody/.local/share/pgdba/local-ha\n" in debian.apt("purge", "pgdba")
    assert (debian.root / "home/somebody/.local/share/pgdba/local-ha").is_dir()

    # Where both were before, they go on as they were.
    debian.apt("purge", "etcd-server", "postgresql*")
    shutil.rmtree(debian.root / "etc" / "postgresql-common", ignore_errors=True)
    (debian.root / POLICY).write_text(RECORDS.replace("exit 0", "exit 101"))
    debian.apt("install", "etcd-server", "postgresql")
    assert re.search(r"^etcd \(?start", debian.asked(), re.M), "the record would not show a start"
    before = debian.services()
    assert before[1] == ["main"] and [link for link in before[0] if "etcd" in link]
    debian.apt("install", "/root/pgdba.deb")
    assert debian.services() == before


@pytest.fixture
def engine(disk_directory):
    """The directory of a Docker engine of the test's own."""
    if os.geteuid() != 0:
        pytest.skip("needs root to start a Docker engine")
    if subprocess.run(["docker", "info"], capture_output=True).returncode == 0:
        pytest.skip("needs an engine started by tools/docker-engine, which starts none while another one runs")
    path = pathlib.Path(disk_directory) / "engine"
    run(ENGINE, "start", path, seconds=600)
    yield path
    run(ENGINE, "stop", path, seconds=300)


@pytest.mark.timeout(7200)
@pytest.mark.parametrize("release, suite", [("12", "bookworm"), ("13", "trixie")])
def test_up_docker_with_nothing_but_the_package(release, suite, engine, disk_directory):
    """The image is built from the installed files. No registry is asked: the fresh tree is the base image, and later that of etcd."""
    debian = FreshDebian(release, disk_directory)
    (debian.root / POLICY).write_text("#!/bin/sh\nexit 101\n")

    def as_image(name):
        run(ENGINE, "exec", engine, "bash", "-o", "pipefail", "-c", f"tar -C {debian.root} -c . | docker import - {name}", seconds=900)

    as_image(f"debian:{suite}-slim")
    shutil.copy(build_package(release), debian.root / "root" / "pgdba.deb")
    debian.apt("install", "/root/pgdba.deb")
    debian.apt("install", "etcd-client")
    debian.run("sh", "-ec", "ln -s /usr/bin/etcd /usr/bin/etcdctl /usr/local/bin; install -d -m 700 /etcd-data")
    as_image(re.search(r"ETCD_IMAGE:-(.*?)}", (ROOT / "deployments" / "docker" / "docker-compose.yml").read_text())[1])
    debian.apt("install", "docker.io" if release == "12" else "docker-cli")
    # Debian 12 has no Compose v2: the tree gets the one that the engine's own client uses.
    plugins = json.loads(run(ENGINE, "exec", engine, "docker", "info", "--format", "{{json .ClientInfo.Plugins}}"))
    run("install", "-Dt", debian.root / "usr/libexec/docker/cli-plugins", next(each["Path"] for each in plugins if each["Name"] == "compose"))
    session = f"""mkdir {engine}/home; export HOME={engine}/home
        {manual("pgdba up --docker")}
        pgdba psql -- -Atc 'create table t as select 42 as answer'
        test "$(pgdba psql -- -Atc 'select answer from t')" = 42
        docker exec pg-primary cat /usr/local/bin/pgdba | cmp - /usr/bin/pgdba
        pgdba status --check
        pgdba down --purge --yes
        test -z "$(docker ps -aq; docker volume ls -q)" """
    run(ENGINE, "exec", engine, ROOT / "tools" / "debian-tree", "run", release, "--bind", engine, "--", "sh", "-exc", session, seconds=1800,
        env=debian.environment)
