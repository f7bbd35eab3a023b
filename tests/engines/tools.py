"""Engines that are commands. Each commit stores all rows as one file."""

import os

from libraries import Engine
from processes import call, succeeds


class Tool(Engine):
    def add(self, rows):
        self.rows = self.rows + rows
        self.store()

    def remove(self, row):
        self.rows = [other for other in self.rows if other != row]
        self.store()

    def write(self, path):
        path.write_text(" ".join(map(str, self.rows)))


class Git(Tool):
    """The directory is a bare repository, to which a clone pushes."""

    def exists(self):
        return succeeds(lambda: self.git("--git-dir", self.path, "rev-parse", "--verify", "main"))

    def read(self):
        return list(map(int, self.git("--git-dir", self.path, "show", "main:rows").split()))

    def open(self):
        self.rows, self.clone = super().open(), self.scratch / "clone"
        self.git("init", "--bare", "--initial-branch=main", self.path)
        self.git("clone", "--no-local", self.path, self.clone)
        return list(self.rows)

    def store(self):
        self.write(self.clone / "rows")
        for words in ["add", "rows"], ["commit", "--message=rows"], ["push", "origin", "HEAD:main"]:
            self.git("-C", self.clone, *words)

    def maintain(self):
        self.git("--git-dir", self.path, "gc", "--prune=now")

    def git(self, *words):
        return call("git", "-c", "user.name=writer", "-c", "user.email=writer@localhost", *words)


class Restic(Tool):
    marker = commits = "snapshots/" + "?" * 64
    period = 3

    def read(self):
        return list(map(int, self.restic("--no-lock", "dump", "latest", "/rows").split()))

    def open(self):
        self.rows = super().open()
        self.restic("unlock" if (self.directory / "config").exists() else "init")
        return list(self.rows)

    def store(self):
        self.write(self.scratch / "rows")
        self.restic("backup", "rows")

    def maintain(self):
        self.restic("forget", "--group-by=", "--keep-last=2", "--prune")

    def restic(self, *words):
        variables = os.environ | {"RESTIC_PASSWORD": "trial", "RESTIC_CACHE_DIR": str(self.scratch / "cache")}
        return call("restic", "--repo", self.path, *words, cwd=self.scratch, env=variables)
