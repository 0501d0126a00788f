"""Drivers for the SDKs of other languages, and for obstore.

Each SDK has a program in the folder of its name, which is built here. It reads one JSON command from each
line, writes the answer to each, and exits at the first that fails.
"""

from __future__ import annotations

import datetime
import json
import os
import pathlib
import shutil
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, ClassVar, Literal

from clients.drivers import Library, command

if TYPE_CHECKING:
    from obstore.store import S3Store

# Builds need the proxies and caches of the user, which the test hides from the clients.
CALLER = dict(os.environ)
# The tree takes several pages.
PAGE_SIZE = 7
URL_LIFE = datetime.timedelta(minutes=5)


class Program(Library):
    """An SDK that is driven through a program."""

    name: ClassVar[str]
    folder: ClassVar[str]
    build: ClassVar[str]
    start: ClassVar[str]

    @property
    def program(self) -> pathlib.Path:
        return self.home / "program"

    def version(self) -> str:
        shutil.copytree(pathlib.Path(__file__).parent / self.folder, self.program)
        command(*self.build.split(), cwd=self.program, env=CALLER)
        (version,) = self.ask({"do": "version"})
        return str(version).removeprefix("v")

    def ask(self, *commands: Mapping[str, object]) -> list[Any]:
        """The answer to each. One process gives them all, since some take a second to start."""
        keys = {"access_key": self.access_key, "secret_key": self.secret_key}
        asked = [{"endpoint": self.endpoint(), "bucket": self.bucket, **keys, **each} for each in commands]
        answers = command(*self.start.split(), cwd=self.program, text="\n".join(map(json.dumps, asked)))
        return [json.loads(line) for line in answers.removesuffix("\n").split("\n")]

    def make(self) -> None:
        self.ask({"do": "make"})

    def put(self, path: pathlib.Path, key: str) -> None:
        self.put_all({key: path})

    def put_all(self, files: Mapping[str, pathlib.Path]) -> None:
        self.ask(*({"do": "put", "key": key, "path": str(path)} for key, path in files.items()))

    def list(self, prefix: str = "") -> set[str]:
        (keys,) = self.ask({"do": "list", "prefix": prefix, "page_size": PAGE_SIZE})
        return set(keys)

    def get(self, key: str, path: pathlib.Path) -> None:
        self.get_all({key: path})

    def get_all(self, files: Mapping[str, pathlib.Path]) -> None:
        self.ask(*({"do": "get", "key": key, "path": str(path)} for key, path in files.items()))

    def copy(self, key: str, to: str) -> None:
        self.ask({"do": "copy", "key": key, "to": to})

    def delete_keys(self, keys: Iterable[str]) -> None:
        # No SDK and no store takes an empty list.
        if keys := [*keys]:
            self.ask({"do": "delete", "keys": keys})

    def signed_urls(self, method: str, keys: Iterable[str]) -> Iterable[str]:
        return self.ask(*({"do": "url", "method": method, "key": key} for key in keys))

    def remove(self) -> None:
        self.ask({"do": "remove"})


class FormProgram(Program):
    """An SDK that also signs forms."""

    def signed_forms(self, keys: Iterable[str]) -> Iterable[Mapping[str, Any]]:
        return self.ask(*({"do": "form", "key": key} for key in keys))


class GoV2(FormProgram):
    name = folder = "aws-sdk-go-v2"
    programs = ("go",)
    build = "go build -o program ."
    start = "./program"


class Java(Program):
    """Has a format of its own for the certificates that it trusts."""

    folder = "aws-sdk-java"
    programs = ("mvn", "java", "keytool")
    build = "mvn --batch-mode --quiet compile dependency:copy-dependencies"
    trust = "-Djavax.net.ssl.trustStore=trust -Djavax.net.ssl.trustStorePassword=changeit"
    java = f"java {trust} -cp target/classes:target/dependency/*"

    def version(self) -> str:
        version = super().version()
        if self.certificate:
            store = ["-keystore", "trust", "-storepass", "changeit", "-noprompt"]
            command("keytool", "-importcert", *store, "-file", self.certificate, cwd=self.program)
        return version


class JavaV1(Java):
    name = "aws-sdk-java"
    start = f"{Java.java} V1"


class JavaV2(Java):
    name = "aws-sdk-java-v2"
    start = f"{Java.java} V2"


class JavaScriptV3(FormProgram):
    name = folder = "aws-sdk-js-v3"
    programs = ("npm", "node")
    build = "npm ci --no-audit --no-fund"
    start = "node main.js"


class Obstore(Library):
    """Has nothing that makes or removes a bucket."""

    name = module = "obstore"

    def version(self) -> str:
        import obstore

        return obstore.__version__

    def client(self) -> S3Store:
        from obstore.store import S3Store

        return S3Store(
            self.bucket,
            endpoint=self.endpoint(),
            region="us-east-1",
            access_key_id=self.access_key,
            secret_access_key=self.secret_key,
            client_options={"allow_http": True},
        )

    def put(self, path: pathlib.Path, key: str) -> None:
        self.client().put(key, path)

    def list(self, prefix: str = "") -> set[str]:
        return {entry["path"] for page in self.client().list(prefix) for entry in page}

    def get(self, key: str, path: pathlib.Path) -> None:
        with path.open("wb") as file:
            for piece in self.client().get(key):
                file.write(piece)

    def copy(self, key: str, to: str) -> None:
        self.client().copy(key, to)

    def delete_keys(self, keys: Iterable[str]) -> None:
        self.client().delete([*keys])

    def signed_urls(self, method: Literal["GET", "PUT"], keys: Iterable[str]) -> Iterable[str]:
        import obstore

        return [obstore.sign(self.client(), method, key, URL_LIFE) for key in keys]


ALL = [GoV2, JavaV1, JavaV2, JavaScriptV3, Obstore]
