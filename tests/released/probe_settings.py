"""The agent's settings and environment variables, as `agent --validate-config` recognizes them."""
import json
import pathlib
import re
import sys
import tempfile

from probe import Probe

NONSENSE = "no_setting_has_this_name"


class Settings(Probe):
    def unknown(self, tree, variables=()):
        """The paths of this settings file, and the variables, that the agent does not know."""
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
            json.dump(tree, file)  # JSON is YAML
            file.flush()
            told = self.run("agent", file.name, "--validate-config", variables=variables).stderr
        return set(re.findall(r"(\S+): unknown, ignored", told))

    def settings(self, known):
        tree, variables = {}, [name for name in known if name.startswith("PATRONI_")]
        for path in (name for name in known if name not in variables):
            at = tree
            for part in path.split("."):
                at = at.setdefault(part, {})
        unknown = self.unknown({**tree, NONSENSE: {}}, variables)
        if NONSENSE not in unknown:
            sys.exit("could not check the settings: `agent --validate-config` did not report an unknown setting as 'NAME: unknown, ignored'")
        return [path for path in known if path not in unknown]

    def all_settings(self, words, path=()):
        """Every setting among these words, at every depth. A map that takes any name, or a plain value, has none below it."""
        inner = {word: {} for word in [*words, NONSENSE]}
        for part in reversed(path):
            inner = {part: inner}
        unknown = self.unknown(inner)
        if ".".join([*path, NONSENSE]) not in unknown:
            return
        for word in words:
            name = ".".join([*path, word])
            if name not in unknown:
                yield name
                yield from self.all_settings(words, (*path, word))

    def all_variables(self, words):
        """Those of PATRONI_…: every word alone and behind each that ends in an underscore."""
        prefixes = [word for word in words if word.endswith("_")]
        # Behind the prefixes of other stores any name is taken.
        unknown = self.unknown({}, [f"PATRONI_{prefix}{NONSENSE}" for prefix in prefixes])
        prefixes = ["", *(prefix for prefix in prefixes if f"PATRONI_{prefix}{NONSENSE}" in unknown)]
        names = sorted({f"PATRONI_{prefix}{word}" for prefix in prefixes for word in words if not word.endswith("_")})
        unknown = self.unknown({}, names)
        return [name for name in names if name not in unknown]


def words_of(directory):
    text = "".join(path.read_text() for path in sorted(pathlib.Path(directory).glob("*.cpp")))
    quoted = re.findall(r'"([A-Z][A-Z0-9_ ]*)"', text)
    paths = re.findall(r'"([a-z][a-z0-9_.]*)"', text)
    return sorted({word for path in paths for word in path.split(".") if word}), sorted({word for words in quoted for word in words.split()})
