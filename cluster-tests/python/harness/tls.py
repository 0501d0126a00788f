"""A certificate for servers on loopback."""

from harness.processes import run
from harness.tools import tool


def certificate(folder):
    """The paths of the chain and the key for 127.0.0.1, made once for each folder. It is its own CA."""
    chain, key = folder / "cert.pem", folder / "key.pem"
    if not chain.exists():
        names = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        command = [tool("openssl"), "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", *names]
        run(*command, "-keyout", key, "-out", chain)
    return chain, key
