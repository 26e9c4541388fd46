"""Holds a command at its confirmation prompt, where it has read the cluster's state and has not changed anything yet."""
import contextlib
import os
import subprocess

from .servers import as_user


@contextlib.contextmanager
def at_prompt(cluster, *arguments):
    """Yields the process and a function that confirms, with the cluster's name if the command asks for it."""
    controller, terminal = os.openpty()
    command = subprocess.Popen([cluster.program, *arguments, "--name", cluster.name], stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                               text=True, env=cluster.environment(), cwd="/", **as_user(cluster.user))
    with command:
        try:
            printed = ""
            while not printed.endswith(("[y/N] ", "to continue: ")):
                character = command.stderr.read(1)
                assert character, f"the command exited without a prompt: {printed}"
                printed += character
            yield command, lambda: os.write(controller, b"y\n" if printed.endswith("] ") else f"{cluster.name}\n".encode())
        finally:
            command.kill()
            os.close(controller)
            os.close(terminal)
