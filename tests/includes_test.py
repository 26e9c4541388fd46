"""The one-way rule: a folder includes only the folders that its row of the architecture names.

Reads every #include "folder/…" below src/ and sim/. Pure folders may also not include Asio, sockets,
files, threads or clocks of the system. Only src/deploy/ may depend on the kind of a cluster. The subdirectories of
src/pool/ are layers, too.
"""
import pathlib
import re
import sys

PURE = "base model wire conf ha pool doctor".split()
MAY = {
    "base": "",
    "model": "base",
    "wire": "model base",
    "conf": "model base",
    "ha": "model base",
    "pool": "wire model base",
    "doctor": "wire model base",
    "guardian": "base",
    "os": "base",
    "net": "os base",
    "dcs": "net os wire model base",
    "pg": "net os wire model base",
    "agent": "ha guardian doctor dcs pg conf net os wire model base",
    "pooler": "pool dcs conf net os wire model base",
    "backup": "pg net os wire model base",
    "upgrade": "backup pg net os wire model base",
    "client": "net os wire model base",
    "deploy": "client backup pg dcs conf net os wire model base",
    "ops": "deploy client backup doctor conf net os wire model base",
    "cli": "ops deploy client backup doctor net os wire model base",
    "sim": "ha pool wire model base",
}
POOL_LAYERS = "sql connection catalog session prepared recovery pools login servers relay".split()  # from the bottom; the core is above all
IMPURE = re.compile(r"#include <(boost/asio|boost/beast|sys/|unistd|fcntl|netinet|arpa|poll|thread|mutex|filesystem|fstream|iostream|ctime|spdlog|libpq)")
KIND_HEADER = re.compile(r'#include "deploy/(process|compose|server|external|common/local_deployment)[/.]')
KIND_TEST = re.compile(r"\b(ClusterFile|NodeFile|\w+Deployment)\b|(\.|->)(managed|compose|kind\(\))(?!\w)")
DECLARATION = re.compile(r"^(?:(?:class|struct|enum class|using) (\w+)|(?!namespace)[\w\[][^=\n]*?(?<![<\w])(\w+)(?:\(| =))", re.M)


def server_names(root):
    """The types, functions and constants that only the servers of `pgdba node` have."""
    headers = [root / "src/deploy/keeper.h", *(root / "src/deploy/server").rglob("*.h")]
    return {kind or other for header in headers for kind, other in DECLARATION.findall(header.read_text())}


def depends_on_kind(name, line, of_servers):
    """The public headers of deploy/ must not expose a kind either. The registry stores it, and JSON output has a field `managed`."""
    if name.startswith("src/deploy/"):
        return re.fullmatch(r"src/deploy/\w+\.h", name) and KIND_HEADER.match(line)
    code = re.sub(r'//.*|set\("managed", \w+\.managed\)', "", line)
    names_kind = KIND_TEST.search(code) or of_servers.intersection(re.findall(r"\bdeploy::(\w+)", code))
    return KIND_HEADER.match(line) or (name.startswith(("src/ops/", "src/cli/")) and names_kind)


def pool_layer(path):
    """For a path below src/, or as an include names it."""
    parts = path.split("/")
    return POOL_LAYERS.index(parts[1]) if len(parts) > 2 else len(POOL_LAYERS)


def problems(root):
    files = 0
    of_servers = server_names(root)
    for top in ("src", "sim"):
        for path in sorted((root / top).rglob("*")):
            if path.suffix not in (".h", ".cpp") or path.parent == root / "src":
                continue
            files += 1
            folder = "sim" if top == "sim" else path.relative_to(root / "src").parts[0]
            allowed = set(MAY[folder].split()) | {folder}
            for number, line in enumerate(path.read_text().splitlines(), 1):
                found = re.match(r'\s*#include "([a-z_]+)/', line)
                if found and found[1] not in allowed:
                    yield f'{path.relative_to(root)}:{number}: {folder}/ must not include {found[1]}/'
                if folder == "pool" and (own := re.match(r'#include "(pool/.*)"', line)):
                    if pool_layer(own[1]) > pool_layer(str(path.relative_to(root / "src"))):
                        yield f'{path.relative_to(root)}:{number}: {own[1]} is in a higher layer'
                if depends_on_kind(str(path.relative_to(root)), line, of_servers):
                    yield f'{path.relative_to(root)}:{number}: use deploy/deployment.h instead of the kind of the cluster: {line.strip()}'
                if folder in PURE and IMPURE.match(line):
                    yield f'{path.relative_to(root)}:{number}: {folder}/ is pure: {line.strip()}'
    if files == 0:
        yield "no source file found: is the path right?"


if __name__ == "__main__":
    found = list(problems(pathlib.Path(sys.argv[1])))
    print("\n".join(found) or "every include is allowed")
    sys.exit(1 if found else 0)
