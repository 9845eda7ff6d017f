"""Creates certificates for tests. Must run with the published client, too."""

from datetime import datetime, timedelta, timezone
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

DAY = timedelta(days=1)
SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=True,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


class Authority:
    """Signs certificates; its own is `ca.pem` in its folder."""

    def __init__(self, folder: Path, name: str = "Test CA") -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        certificate = self._sign(self._name, self._key, x509.BasicConstraints(ca=True, path_length=None), 30)
        self.certificate = self._write("ca.pem", certificate.public_bytes(Encoding.PEM))

    def issue(
        self,
        name: str,
        *common_names: str,
        days: int = 1,
        password: bytes | None = None,
        host: str = "localhost",
        curve: "ec.EllipticCurve | None" = None,
        uses: "tuple[x509.ObjectIdentifier, ...]" = (),
    ) -> tuple[Path, Path]:
        """Creates a certificate with these common names, and its key, as `name`.pem and `name`.key.

        It is valid for `days`; with a negative number it has expired. It is for 127.0.0.1 unless other hosts are given,
        separated by commas.
        `uses` are its extended key usages; without them, it is for any use.
        """
        key = ec.generate_private_key(curve or ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name) for common_name in common_names])
        certificate = self._sign(subject, key, x509.BasicConstraints(ca=False, path_length=None), days, host, uses)
        encryption = BestAvailableEncryption(password) if password else NoEncryption()
        return (
            self._write(f"{name}.pem", certificate.public_bytes(Encoding.PEM)),
            self._write(f"{name}.key", key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption)),
        )

    def _sign(
        self,
        subject: x509.Name,
        key: ec.EllipticCurvePrivateKey,
        basic: x509.BasicConstraints,
        days: int,
        host: str = "localhost",
        uses: "tuple[x509.ObjectIdentifier, ...]" = (),
    ) -> x509.Certificate:
        now = datetime.now(timezone.utc)  # noqa: UP017  # the published client runs on older Pythons
        addresses = [x509.IPAddress(ip_address("127.0.0.1"))] if host == "localhost" else []
        names = x509.SubjectAlternativeName([*map(x509.DNSName, host.split(",")), *addresses])
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - 30 * DAY)
            .not_valid_after(now + days * DAY)
            .add_extension(basic, critical=True)
            .add_extension(names, critical=False)
            # Python's `ssl` requires these two, and the key usage of an authority.
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
        if basic.ca:
            builder = builder.add_extension(SIGNS_CERTIFICATES, critical=True)
        if uses:
            builder = builder.add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        return builder.sign(self._key, hashes.SHA256())

    def _write(self, name: str, content: bytes) -> Path:
        path = self.folder / name
        path.write_bytes(content)
        return path
