"""The packages of `make dist` on systems that have nothing else, and the README's commands without apt or root."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys

import pytest

from harness import emulated_arm, releases, systemd_cluster
from harness.booted import Booted, install_package, packaging_lock, shown, tree_for, typed
from harness.fresh_debian import ADDRESS, FreshDebian
from harness.lan import Switch
from harness.manual import manual
from harness.packages import TOOL, run
from harness.tree import ROOT
from harness.updates import assert_no_client_error
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(2400)

DIST = ROOT / "build" / "dist"
NOT_EMULATED = [
    r"Mutation\.",  # too slow
    # QEMU rejects seccomp filters.
    "ProcessTest.a_program_whose_chmod_does_nothing", "Cluster.ACloneHasTablespacesOfItsOwn",
    # QEMU turns vfork into fork, so a child cannot report why it failed before exec.
    "ProcessTest.what_cannot_be_started_says_why", "ScriptAsDocker.gets_its_surroundings_and_has_two_outputs",
]
# The commands of an ordinary user. The row must survive the loss of the primary.
FAILOVER = """set -ex
pgdba up --profile standard
eval "$(pgdba env)"
psql "$PGDBA_POOLER_URL" -c 'create table t as select inet_server_port() as port'
pgdba kill primary
test "$(psql "$PGDBA_POOLER_URL" -Atc 'insert into t select inet_server_port()' -c 'select count(distinct port) from t' | tail -n 1)" = 2
pgdba start
for attempt in $(seq 60); do pgdba status --check && break; sleep 1; done
pgdba status --check
pgdba down --purge --yes
"""
NODE = f"""set -ex
pgdba node create --cluster prod --name db1 --address {ADDRESS}
test "$(pgdba psql -- -Atc 'create table t as select 42' -c 'table t' | tail -n 1)" = 42
pgdba node stop --yes
rm -r /etc/pgdba /var/lib/pgdba
"""


@pytest.fixture(scope="module")
def dist():
    """dist(pattern) is the one file of `make dist` that matches."""
    with packaging_lock():
        run("sh", "-ec", manual("make dist"), cwd=ROOT, seconds=2000)

    def find(pattern):
        (path,) = DIST.glob(pattern)
        return path
    return find


@pytest.fixture
def fresh(disk_directory):
    def make(release):
        if os.geteuid() != 0:
            pytest.skip("needs root to create a Debian tree")
        debian = FreshDebian(release, disk_directory)
        debian.run("useradd", "--create-home", "somebody")
        return debian
    return make


def install_servers(debian, *more):
    (debian.root / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
    debian.apt("install", "postgresql", "etcd-server", *more)


def extract_archive(debian, archive):
    shutil.copy(archive, debian.root)
    debian.run("sh", "-ec", manual("sudo tar -xzf pgdba-…-linux-x86_64.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir")
               .removeprefix("sudo ").replace("pgdba-…-linux-x86_64.tar.gz", archive.name))


def check_clusters(debian, **options):
    debian.run("su", "-", "somebody", "-c", FAILOVER, **options)
    debian.run("su", "-", "-c", NODE, **options)


def test_every_file_has_a_checksum_and_the_licences(dist):
    checked = run("sha256sum", "--check", dist("SHA256SUMS"), cwd=DIST).splitlines()
    assert len(checked) == 6
    for package in DIST.glob("pgdba*"):
        listing = run(*{".deb": ("dpkg-deb", "--contents"), ".rpm": ("rpm", "-qlvp"), ".gz": ("tar", "-tvf")}[package.suffix], package)
        assert len(re.findall(r"doc/pgdba/licenses/\S+", listing)) == 8, package
        assert all(re.search(r" (root|0)[/ ]+(root|0) ", line) for line in listing.splitlines()), package


def test_the_symbol_check_rejects_a_program_with_shared_libraries(tmp_path):
    (tmp_path / "main.cpp").write_text("#include <iostream>\nint main() { std::cout << 1; }\n")
    run("c++", tmp_path / "main.cpp", "-o", tmp_path / "program")
    done = subprocess.run([ROOT / "tools" / "check-portable", tmp_path / "program"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "needs libstdc++.so.6" in done.stderr and "needs symbol version GLIBCXX" in done.stderr


def test_every_symbol_exists_in_the_oldest_libraries(dist, disk_directory):
    """conda-forge's sysroot is glibc 2.34 of AlmaLinux 9."""
    if not shutil.which("micromamba"):
        pytest.skip("needs micromamba to install old libraries")
    prefix = pathlib.Path(disk_directory, "old")
    run("micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--channel", "conda-forge", "sysroot_linux-64=2.34", "openssl=3.0", "libpq=13",
        seconds=900)
    (system,) = prefix.glob("*/sysroot/lib64")
    loader = [system / "ld-linux-x86-64.so.2", "--inhibit-cache", "--library-path", f"{system}:{prefix}/lib"]
    program = ROOT / "build" / "dist-amd64" / "bin" / "pgdba"
    libraries = re.findall(r"=> (\S+)", run(*loader, "--list", program))
    assert len(libraries) > 4 and all(library.startswith(str(prefix)) for library in libraries), libraries
    assert "pgdba" in run(*loader, program, "--version", env={"LD_BIND_NOW": "1"})


def test_up_docker_keeps_the_image_of_an_earlier_package(dist, folder):
    """The volumes of a package for Debian 12 have PostgreSQL 15, and the portable package selected 17."""
    run("tar", "-xzf", dist("*-x86_64.tar.gz"), "-C", folder, "--strip-components=1")
    override = pathlib.Path(folder, ".pgdba/compose/deployments/docker/docker-compose.override.yml")

    def after_up():
        subprocess.run([f"{folder}/bin/pgdba", "up", "--docker"], capture_output=True, timeout=60,
                       env={"PATH": os.environ["PATH"], "HOME": folder, "DOCKER_HOST": f"unix://{folder}/no-engine"})
        return override.read_text()

    assert "trixie" in after_up()
    override.write_text("# of an earlier package")
    assert after_up() == "# of an earlier package"


def test_rpmlint(dist):
    assert " 0 errors, 0 warnings" in run("rpmlint", "--config", ROOT / "packaging" / "rpmlint.toml", *DIST.glob("*.rpm"), seconds=600)


def test_deb_and_rpm_on_debian_12(dist, fresh):
    debian = fresh("12")
    shutil.copy(dist("*_amd64.deb"), debian.root / "pgdba.deb")
    debian.apt("install", "/pgdba.deb", "rpm")
    check_clusters(debian)
    debian.apt("purge", "pgdba")

    # The database of rpm does not know Debian's packages, so it cannot check dependencies.
    package = dist("*.x86_64.rpm")
    required = run("rpm", "--query", "--requires", "--package", package)
    assert "libpq.so.5()(64bit)" in required and "libc.so.6(GLIBC_2.34)(64bit)" in required
    older = pathlib.Path(debian.root, "older")
    run(TOOL, "dist", "amd64", older, env={**os.environ, "PGDBA_PROGRAM": "build/dist-amd64/bin/pgdba", "PGDBA_PACKAGE_VERSION": "0.0.1"}, seconds=600)
    shutil.copy(package, debian.root / "pgdba.rpm")
    debian.run("sh", "-ec", "rpm --install --nodeps /older/*.rpm")
    assert debian.run("su", "-", "somebody", "-c", "pgdba up --nodes 1 && pgdba down")
    assert debian.run("rpm", "--upgrade", "--nodeps", "/pgdba.rpm") == ""
    assert debian.run("rpm", "--query", "pgdba").strip() == package.stem
    assert "/home/somebody/.local/share/pgdba/local-ha" in debian.run("rpm", "--erase", "pgdba")
    assert debian.run("find", "/usr", "-name", "*pgdba*") == ""
    debian.run("rpm", "--install", "--nodeps", "/pgdba.rpm")
    debian.run("su", "-", "somebody", "-c", "pgdba down --purge --yes")
    check_clusters(debian)


def test_deb_on_debian_13(dist, fresh):
    debian = fresh("13")
    shutil.copy(dist("*_amd64.deb"), debian.root / "pgdba.deb")
    debian.apt("install", "/pgdba.deb")
    check_clusters(debian)


def test_archive_on_debian_testing(dist, fresh):
    debian = fresh("testing")
    install_servers(debian)
    extract_archive(debian, dist("*-x86_64.tar.gz"))
    check_clusters(debian)


def test_the_released_package_is_upgraded_under_load(dist, disk_directory):
    if os.geteuid() != 0:
        pytest.skip("needs root to boot systemd")
    checkout = pathlib.Path(disk_directory, "released")
    run("git", "clone", "--quiet", "--no-checkout", ROOT, checkout)
    run("git", "checkout", "--quiet", releases.LATEST.commit, cwd=checkout)
    # dpkg-shlibdeps must find Debian's libstdc++, because that of a newer compiler belongs to no package.
    environment = {**os.environ, "PGDBA_PROGRAM": releases.build(releases.LATEST.commit), "LD_LIBRARY_PATH": "/usr/lib/x86_64-linux-gnu"}
    run(checkout / "tools" / "package", "deb", env=environment, seconds=600)
    (released,) = checkout.glob("build/*.deb")
    tree = tree_for("12", released)
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        db = [stack.enter_context(contextlib.closing(Booted(switch, number, tree))) for number in (1, 2, 3)]
        for server in db:
            install_package(server, released)
        join = typed(db[0], "sudo pgdba node create --cluster prod").splitlines()[-1]
        for server in db[1:]:
            typed(server, join)
        typed(db[0], "sudo pgdba psql -- -c 'create table t (id int)'")
        systemd_cluster.whole(db)
        postmasters = [server.command("pgrep", "-xo", "postgres").out for server in db]
        with releases.write_load(db) as journal:
            for server in db:
                agent = shown(server, systemd_cluster.AGENT, "MainPID")
                with dist("*_amd64.deb").open("rb") as content:
                    server.command("dd", "of=/new.deb", stdin=content)
                assert "pooler is still running the previous" in typed(server, "apt-get install -y --no-install-recommends /new.deb")
                wait_until("a new agent", 60, lambda: shown(server, systemd_cluster.AGENT, "MainPID") not in ("0", agent))
                systemd_cluster.whole(db)
            assert [server.command("pgrep", "-xo", "postgres").out for server in db] == postmasters
            assert_no_client_error(journal)
        typed(db[0], "sudo pgdba cluster restart --pending --yes")
        assert not db[0].pgdba("status", "-o", "json").json()["updates"]["pending"]
        typed(db[0], "sudo pgdba cluster switchover --yes")
        systemd_cluster.whole(db)


@pytest.fixture
def arm_system(fresh):
    """Debian 13, whose emulator is new enough, and the command prefix under which ARM64 programs run. PostgreSQL and etcd are native."""
    debian = fresh("13")
    debian.run("dpkg", "--add-architecture", "arm64")
    debian.run("apt-get", "update", online=True)
    install_servers(debian, "qemu-user", "rpm", "libpq5:arm64", "libstdc++6:arm64")
    return debian, (sys.executable, emulated_arm.__file__, debian.root / "usr/bin/qemu-aarch64")


def test_arm64_runs_clusters_under_emulation(dist, arm_system):
    debian, wrapper = arm_system
    extract_archive(debian, dist("*-aarch64.tar.gz"))
    # Their dependencies are for ARM64, unlike the installed servers. All three contain the same program.
    for pattern, install, remove in (("*_arm64.deb", "dpkg --install --force-depends", "dpkg --purge"),
                                     ("*.aarch64.rpm", "rpm --install --nodeps --ignorearch", "rpm --erase")):
        shutil.copy(dist(pattern), debian.root)
        debian.run("sh", "-ec", f"{install} /{pattern}; cmp /usr/bin/pgdba /usr/local/bin/pgdba; {remove} pgdba", wrapper=wrapper)
    assert "AArch64" in run("readelf", "--file-header", debian.root / "usr/local/bin/pgdba")
    check_clusters(debian, wrapper=wrapper)


def test_arm64_passes_the_unit_tests_under_emulation(arm_system):
    _, wrapper = arm_system
    run("sh", "-ec", "tools/setup dist; tools/arm64-root; tools/build dist-arm64 --tests", cwd=ROOT, seconds=1800)
    run(*wrapper, "ctest", "--test-dir", ROOT / "build" / "dist-arm64", "--output-on-failure", "--no-tests=error", "-j", "2", "-E", "|".join(NOT_EMULATED),
        env={**os.environ, "QEMU_LD_PREFIX": str(ROOT / "build" / "arm64-root")}, seconds=2000)


def test_the_readme_needs_only_git_make_and_micromamba(fresh):
    if not shutil.which("micromamba"):
        pytest.skip("needs micromamba")
    debian = fresh("12")
    debian.apt("install", "git", "make")
    for program in debian.root.glob("usr/bin/apt*"):
        program.unlink()
    home = debian.root / "home" / "somebody"
    run("git", "clone", "--quiet", ROOT, home / "pgdba")
    # How this machine reaches conda-forge.
    if os.path.exists(settings := os.path.expanduser("~/.condarc")):
        shutil.copy(settings, home)
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", debian.root / "etc/ssl/certs")
    debian.run("chown", "-R", "somebody:", "/home/somebody")

    def session(script, **options):
        return debian.run("su", "-", "somebody", "-c", f"cd pgdba; exec 2>&1; set -e; {script}", **options)

    assert "install micromamba, mamba or conda" in session("! make up")
    shutil.copy(shutil.which("micromamba"), debian.root / "usr/local/bin")
    session("tools/setup run; tools/setup test", online=True)
    assert "42" in session("make up; bin/pgdba status --check; bin/pgdba psql -- -Atc 'select 6 * 7'; bin/pgdba down --purge --yes", seconds=1800)
    assert re.search(r"left out: .*: conda-forge has no pgBackRest\n\d+ passed, 0 failed\n$", session("make test", seconds=2000))
