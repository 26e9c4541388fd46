"""A slapd of its own, on loopback."""
import contextlib
import os
import pathlib
import subprocess

from . import ports
from .pooler import USER, answers, give, open_folder
from .servers import Server, as_user
from .waiting import wait_until

BASE = "dc=example,dc=net"
READER = (f"uid=reader,{BASE}", "the password of reader")
RULES = f"""include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
pidfile DIRECTORY/pid
database ldif
directory DIRECTORY/entries
suffix "{BASE}"
access to attrs=userPassword by anonymous auth
access to * by dn.exact="{READER[0]}" read by * none
"""


def entry(name, password):
    return f"dn: uid={name},{BASE}\nobjectClass: inetOrgPerson\nuid: {name}\ncn: {name}\nsn: {name}\nuserPassword: {password}\n"


@contextlib.contextmanager
def running_slapd(**users):
    """Everybody may bind, only READER may search. `port` says where it listens."""
    with open_folder() as directory:
        os.mkdir(f"{directory}/entries")
        for path in (directory, f"{directory}/entries"):
            give(path)
        pathlib.Path(f"{directory}/slapd.conf").write_text(RULES.replace("DIRECTORY", directory))
        first = f"dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\ndc: example\no: example\n"
        data = "\n".join([first, *(entry(*user) for user in [("reader", READER[1]), *users.items()])])
        subprocess.run(["/usr/sbin/slapadd", "-f", f"{directory}/slapd.conf"], input=data, text=True, check=True, capture_output=True, cwd="/", **as_user(USER))
        [port] = ports.free_ports(1)
        server = Server("slapd", ["/usr/sbin/slapd", "-d", "0", "-f", f"{directory}/slapd.conf", "-h", f"ldap://127.0.0.1:{port}/"], f"{directory}/log", USER)
        server.port = port
        try:
            server.start()
            wait_until("slapd answers", 20, lambda: answers(port))
            yield server
        finally:
            server.kill()
