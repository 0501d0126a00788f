"""Imports the tests of a localstack checkout without the emulator and its dependencies."""

import importlib.abc
import importlib.machinery
import importlib.util
import sys
import types

import requests

# These come from the checkout: they decide how long a test waits and what a snapshot ignores.
REAL = {
    "localstack.testing.pytest",
    "localstack.testing.pytest.marking",
    "localstack.testing.snapshots.transformer_utility",
    "localstack.utils.aws.arns",
    "localstack.utils.strings",
    "localstack.utils.sync",
}


class Absent:
    """A name that the selected tests import but must not use. Other tests may use it in their decorators."""

    tests_run = False

    def __init__(self, name):
        self.name_of_absent = name

    def __getattr__(self, name):
        if name.startswith("_"):
            raise AttributeError(name)
        return Absent(f"{self.name_of_absent}.{name}")

    def __call__(self, *_, **__):
        assert not Absent.tests_run, f"the runner has no stand-in for {self.name_of_absent}"
        return self


class Importer(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Supplies the package `localstack`."""

    def __init__(self, checkout, website_domain, website_port):
        self.source = checkout / "localstack-core"
        self.names = {
            "localstack.config": {
                "DEFAULT_ENCODING": "utf-8",
                "GATEWAY_LISTEN": [types.SimpleNamespace(port=website_port)],
                "S3_STATIC_WEBSITE_HOSTNAME": website_domain,
                "get_protocol": lambda: "http",
            },
            "localstack.testing.aws.lambda_utils": {"_await_dynamodb_table_active": lambda *_: None},
            "localstack.testing.aws.util": {"in_default_partition": lambda: True, "is_aws_cloud": lambda: False},
            "localstack.utils.http": {"safe_requests": requests},
            "localstack.utils.urls": {"localstack_host": lambda: None},
        }

    def find_spec(self, name, *_):
        if name in REAL:
            path = self.source.joinpath(*name.split("."))
            file = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
            return importlib.util.spec_from_file_location(name, file)
        if name.partition(".")[0] == "localstack":
            return importlib.machinery.ModuleSpec(name, self, is_package=True)
        return None

    def exec_module(self, module):
        def attribute(name):
            full = f"{module.__name__}.{name}"
            if name.startswith("_") or full in REAL or full in self.names:
                # `from package import name` then imports the module of that name.
                raise AttributeError(name)
            return Absent(full)

        vars(module).update(self.names.get(module.__name__, {}), __getattr__=attribute)


def load(file):
    """Runs a Python file, and returns it as a module."""
    spec = importlib.util.spec_from_file_location(file.stem, file)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def install(checkout, website_domain, website_port):
    sys.meta_path.insert(0, Importer(checkout, website_domain, website_port))
    sys.path.append(str(checkout))
