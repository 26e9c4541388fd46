"""Runs a command where the kernel starts ARM64 programs through an emulator. Needs root and Linux 6.7.

    emulated_arm.py EMULATOR COMMAND...

The registration belongs to a user namespace that ends with the command, so the rest of the machine is not affected.
"""
import pathlib
import subprocess
import sys

MAGIC = r"\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00"
MASK = r"\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff"
REGISTER = 'mount -t binfmt_misc none /proc/sys/fs/binfmt_misc; printf %s "$0" > /proc/sys/fs/binfmt_misc/register; exec "$@"'


def main(emulator, *command):
    # The second shell starts after the IDs are mapped, and therefore has root's capabilities in the namespace.
    with subprocess.Popen(["unshare", "--user", "--mount", "sh", "-ec", 'echo; read mapped; exec "$@" >&2', "sh",
                           "sh", "-ec", REGISTER, f":arm64:M::{MAGIC}:{MASK}:{emulator}:FP", *command],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        for kind in ("uid", "gid"):
            pathlib.Path(f"/proc/{child.pid}/{kind}_map").write_text("0 0 65536")
        child.communicate(b"\n")
    return child.returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
