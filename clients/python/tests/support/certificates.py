"""Private certificate authorities, made with `openssl`."""

import ssl
import subprocess

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
CONFIGURATION = """
[ca]
default_ca = authority
[authority]
database = issued.txt
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
copy_extensions = copy
policy = policy
x509_extensions = extensions
[policy]
commonName = supplied
[extensions]
authorityKeyIdentifier = keyid
"""


class Authority:
    """By default it has no `keyUsage`, like every authority from a plain `openssl req -x509`."""

    def __init__(self, directory, key_usage=None):
        self._directory = directory
        self.file = directory / "ca.crt"
        directory.mkdir(exist_ok=True)
        (directory / "ca.cnf").write_text(CONFIGURATION)
        (directory / "issued.txt").touch()
        extension = "" if key_usage is None else f"-addext keyUsage=critical,{key_usage}"
        self._openssl(f"req -x509 {NEW_KEY} -days 2 -subj /CN={directory.name} {extension} -keyout ca.key -out ca.crt")

    def issue(self, names="IP:127.0.0.1", first_year=2020, last_year=2120):
        """Returns the context of a server with a new certificate."""
        self._openssl(f"req {NEW_KEY} -subj /CN=localhost -addext subjectAltName={names} -keyout tls.key -out tls.csr")
        dates = f"-startdate {first_year}0101000000Z -enddate {last_year}0101000000Z"
        self._openssl(f"ca -batch -config ca.cnf -cert ca.crt -keyfile ca.key {dates} -in tls.csr -out tls.crt")
        return server_context(self._directory)

    def _openssl(self, arguments):
        subprocess.run(["openssl", *arguments.split()], cwd=self._directory, check=True)


def server_context(directory):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    return context
