"""The versions of packages, and the container image."""
