"""A store under the load of real clients and programs. Each file is a part of `.ci/release`."""
