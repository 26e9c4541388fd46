"""The current passwords work through every pooler, and replaced ones do not."""
import re

from harness.rotation import accepts

from .plan import require


def superuser_password(life, machine):
    lines = machine.path(life.environment.passfile).read_text().splitlines()
    return next(fields[4] for fields in (line.split(":", 4) for line in lines) if fields[3:4] == ["postgres"])


class Credentials:
    def __init__(self):
        self.current = {}  # the passwords of the applications' roles
        self.replaced = {}  # the previous password of a role

    def set(self, role, password):
        if self.current.get(role, password) != password:
            self.replaced[role] = self.current[role]
        self.current[role] = password

    def return_to(self, earlier, messages):
        """After a restore or a rollback, roles keep their current passwords, unless the command names them in a warning."""
        warned = re.findall(r"\w+", " ".join(re.findall(r"earlier ones again: ([^.]*)", messages)))
        self.current = {role: password if role in warned else self.current.get(role, password) for role, password in earlier.items()}
        self.replaced = {role: password for role, password in self.replaced.items() if self.current.get(role) != password}

    def check(self, life):
        for member in {member.machine: member for member in life.environment.members}.values():
            for role, password in {**self.current, "postgres": superuser_password(life, member.machine)}.items():
                database = role.removesuffix("_ro")
                require(accepts(member.pooler, role, password, database), "credentials", f"{member.pooler} rejects the current password of {role}")
                require(role not in self.replaced or not accepts(member.pooler, role, self.replaced[role], database), "credentials",
                        f"{member.pooler} accepts the replaced password of {role}")
