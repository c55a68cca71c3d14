"""A certificate authority with a server and a client certificate, for tests of mutual TLS."""

import subprocess

MUTUAL_TLS = {
    "ca": {"secret": "ca"},
    "certificate": {"secret": "certificate"},
    "key": {"secret": "key"},
}


class Certificates:
    """`server` lists the files of the CA, the certificate and the key. The client is "app"."""

    def __init__(self, folder):
        def create(name, *options):
            command = ["openssl", "req", "-x509", "-newkey", "ec", "-nodes", "-subj", f"/CN={name}"]
            command += ["-pkeyopt", "ec_paramgen_curve:P-256", *options]
            command += ["-keyout", f"{name}.key", "-out", f"{name}.pem"]
            subprocess.run(command, cwd=folder, check=True, capture_output=True)

        leaf = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        # Python's default TLS context rejects a CA without a key usage.
        create("ca", "-addext", "keyUsage=critical,keyCertSign")
        create("server", *leaf, "-addext", "subjectAltName=IP:127.0.0.1")
        create("app", *leaf)
        self.server = [str(folder / name) for name in ("ca.pem", "server.pem", "server.key")]
        files = {"ca": "ca.pem", "certificate": "app.pem", "key": "app.key"}
        self.secrets = {name: (folder / file).read_text() for name, file in files.items()}
