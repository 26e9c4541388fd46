"""A file system on a loop device, whose writes can be suspended. Needs root."""
import subprocess


class Disk:
    def __init__(self, directory, image):
        self.directory = directory
        with open(image, "wb") as file:
            file.truncate(2 * 1024 ** 3)
        subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", image], check=True)
        subprocess.run(["mount", "-o", "loop", image, directory], check=True)
        self.frozen = False

    def hang(self):
        subprocess.run(["fsfreeze", "--freeze", self.directory], check=True)
        self.frozen = True

    def go_on(self):
        if self.frozen:
            subprocess.run(["fsfreeze", "--unfreeze", self.directory], check=True)
            self.frozen = False
