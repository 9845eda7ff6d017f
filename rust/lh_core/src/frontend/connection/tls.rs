//! Performs TLS handshakes with clients and other servers. Reloads certificates when their files change, and extracts
//! the name from a client's certificate.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
    time::{Duration, SystemTime},
};

use tokio::{net::TcpStream, time::sleep};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, client,
    rustls::{
        self, ClientConfig, RootCertStore, ServerConfig,
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
        server::WebPkiClientVerifier,
    },
    server::TlsStream,
};
use x509_cert::{
    Certificate,
    der::{
        Decode,
        asn1::{Any, BmpString, Ia5StringRef, ObjectIdentifier, PrintableStringRef, TeletexStringRef, Utf8StringRef},
    },
    ext::pkix::ExtendedKeyUsage,
};

use crate::{environment, frontend::limits};

/// Name of HTTP/2 in the TLS handshake (ALPN), which gRPC clients require.
const HTTP2: &[u8] = b"h2";

/// Common Name, 2.5.4.3.
const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// Use of a certificate by the client of a connection (id-kp-clientAuth).
const CLIENT_USE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");

/// Use of a certificate by the server of a connection (id-kp-serverAuth).
const SERVER_USE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");

/// Any use of a certificate.
const ANY_USE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The elliptic curve P-521 (secp521r1), which ring does not support.
const P521: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.35");

/// Part of the first line of a private key with a password.
const ENCRYPTED_KEY: &[u8] = b"ENCRYPTED";

/// Certificate files of a listener, in PEM form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate, followed by the intermediate ones up to the root.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// Certificate authority of the clients' certificates; `None` = clients need none.
    pub client_ca: Option<PathBuf>,
}

/// The current certificates of a listener.
pub struct Certificates {
    files: TlsFiles,
    certificate_use: CertificateUse,
    current: RwLock<TlsConfigs>,
}

/// Connections that a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CertificateUse {
    /// Connections of clients.
    Clients,
    /// Connections between servers, which are clients of each other.
    Peers,
}

/// TLS configurations that are built from the files.
#[derive(Clone)]
struct TlsConfigs {
    /// For incoming connections.
    server: Arc<ServerConfig>,
    /// For connections to other servers, whose certificates have the same authority; `None` if clients need no
    /// certificate.
    client: Option<Arc<ClientConfig>>,
}

/// Contents of the files when they were read.
#[derive(Clone, PartialEq, Eq)]
struct CertificateContents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

impl Certificates {
    /// Reads the files. Errors name the file and describe the problem in a sentence.
    pub fn read(files: TlsFiles) -> io::Result<Self> {
        Self::read_for(CertificateUse::Clients, files)
    }

    /// Reads the files of a server that connects to other servers with the same certificate. Errors: also if the
    /// certificate is not for both ends of a connection.
    pub fn read_for_peers(files: TlsFiles) -> io::Result<Self> {
        Self::read_for(CertificateUse::Peers, files)
    }

    fn read_for(certificate_use: CertificateUse, files: TlsFiles) -> io::Result<Self> {
        let current = files.read()?.build(&files, certificate_use)?;
        Ok(Self { files, certificate_use, current: RwLock::new(current) })
    }

    /// Performs the TLS handshake with a client.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        TlsAcceptor::from(self.current().server).accept(stream).await
    }

    /// Performs the TLS handshake with the server of this name. Both present certificates, which must have the same
    /// authority.
    pub async fn connect(&self, name: &str, stream: TcpStream) -> io::Result<client::TlsStream<TcpStream>> {
        let config = self.current().client.ok_or_else(|| invalid_file("nobody signs for other servers".to_owned()))?;
        let name = ServerName::try_from(name.to_owned()).map_err(|error| invalid_file(format!("{name}: {error}")))?;
        TlsConnector::from(config).connect(name, stream).await
    }

    fn current(&self) -> TlsConfigs {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reloads the certificates whenever the files change. Runs until its task is aborted. Unusable files are logged,
    /// and the previous certificates stay in use.
    pub async fn reload_on_change(self: Arc<Self>) {
        // The files may have changed since the start, so the first check has nothing to compare with.
        let mut previous = None;
        loop {
            let files = self.files.clone();
            if let Ok(contents) = tokio::task::spawn_blocking(move || files.read()).await {
                let contents = contents.map_err(|error| error.to_string());
                if previous.as_ref().is_some_and(|previous| *previous != contents) {
                    self.reload(&contents);
                }
                previous = Some(contents);
            }
            sleep(limits::CERTIFICATE_RELOAD_INTERVAL).await;
        }
    }

    fn reload(&self, contents: &Result<CertificateContents, String>) {
        let certificate = self.files.certificate.display();
        let config = contents.as_ref().map_err(Clone::clone);
        match config
            .and_then(|contents| contents.build(&self.files, self.certificate_use).map_err(|error| error.to_string()))
        {
            Ok(current) => {
                *self.current.write().unwrap_or_else(PoisonError::into_inner) = current;
                environment::warn(format_args!("new connections use the new certificate {certificate}"));
            }
            Err(reason) => environment::warn(format_args!("the previous certificates stay in use: {reason}")),
        }
    }
}

impl TlsFiles {
    fn read(&self) -> io::Result<CertificateContents> {
        let read = |path: &Path| {
            std::fs::read(path).map_err(|error| {
                let reason = error.to_string();
                let reason = reason.split(" (os error").next().unwrap_or_default();
                io::Error::new(io::ErrorKind::InvalidInput, format!("{} cannot be read: {reason}", path.display()))
            })
        };
        Ok(CertificateContents {
            certificate: read(&self.certificate)?,
            key: read(&self.key)?,
            client_ca: self.client_ca.as_deref().map(read).transpose()?,
        })
    }
}

impl CertificateContents {
    fn build(&self, files: &TlsFiles, certificate_use: CertificateUse) -> io::Result<TlsConfigs> {
        #[expect(deprecated, reason = "what is said to be better, AWS-LC, takes minutes to build; see SECURITY.md")]
        let provider = Arc::new(ring::default_provider());
        let roots = match (&self.client_ca, &files.client_ca) {
            (Some(content), Some(path)) => Some(Arc::new(roots(content, path)?)),
            _ => None,
        };
        let server = Arc::new(self.server(files, provider.clone(), roots.clone())?);
        let client = roots.map(|roots| self.client(files, provider, roots)).transpose()?.map(Arc::new);
        if certificate_use == CertificateUse::Peers {
            check_peer_use(&self.certificate, &files.certificate)?;
        }
        Ok(TlsConfigs { server, client })
    }

    /// Returns the certificate with its chain, and its key.
    fn server_identity(&self, files: &TlsFiles) -> io::Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let chain = certificates(&self.certificate, &files.certificate)?;
        if uses_p521(&chain[0]) {
            return Err(invalid_file(format!("{} has {P521_KEY}", files.certificate.display())));
        }
        warn_if_expired(&chain[0], &files.certificate);
        let key = PrivateKeyDer::from_pem_slice(&self.key).map_err(|_| {
            let is_encrypted = self.key.windows(ENCRYPTED_KEY.len()).any(|part| part == ENCRYPTED_KEY);
            let reason =
                if is_encrypted { "a private key with a password; remove the password" } else { "no private key" };
            invalid_file(format!("{} contains {reason} (PEM form)", files.key.display()))
        })?;
        Ok((chain, key))
    }

    fn client(
        &self,
        files: &TlsFiles,
        provider: Arc<CryptoProvider>,
        roots: Arc<RootCertStore>,
    ) -> io::Result<ClientConfig> {
        let (chain, key) = self.server_identity(files)?;
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| invalid_file(error.to_string()))?.with_root_certificates(roots);
        builder.with_client_auth_cert(chain, key).map_err(|error| invalid_file(error.to_string()))
    }

    fn server(
        &self,
        files: &TlsFiles,
        provider: Arc<CryptoProvider>,
        roots: Option<Arc<RootCertStore>>,
    ) -> io::Result<ServerConfig> {
        let (chain, key) = self.server_identity(files)?;
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid_file(error.to_string()))?;
        let builder = match roots {
            Some(roots) => {
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
                builder.with_client_cert_verifier(verifier.map_err(|error| invalid_file(error.to_string()))?)
            }
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_single_cert(chain, key).map_err(|error| {
            let (certificate, key) = (files.certificate.display(), files.key.display());
            invalid_file(match error {
                rustls::Error::InconsistentKeys(_) => format!("the key in {key} does not belong to {certificate}"),
                other => format!("{certificate} with {key} cannot be used: {other}"),
            })
        })?;
        config.alpn_protocols = vec![HTTP2.to_vec()];
        Ok(config)
    }
}

/// Description of a key that cannot be used.
const P521_KEY: &str = "a key of the curve P-521, which is not supported: create one of the curve P-256 or P-384";

/// Returns whether a certificate has a key of the curve P-521.
fn uses_p521(certificate: &CertificateDer<'_>) -> bool {
    Certificate::from_der(certificate).is_ok_and(|certificate| {
        let parameters = certificate.tbs_certificate.subject_public_key_info.algorithm.parameters;
        parameters.is_some_and(|curve| curve.decode_as::<ObjectIdentifier>().is_ok_and(|curve| curve == P521))
    })
}

/// Checks that a certificate may be used by both ends of a connection: a server is the client of the others.
fn check_peer_use(content: &[u8], path: &Path) -> io::Result<()> {
    let chain = certificates(content, path)?;
    let damaged = |error| invalid_file(format!("{} contains a damaged certificate: {error}", path.display()));
    let certificate = Certificate::from_der(&chain[0]).map_err(damaged)?.tbs_certificate;
    // A certificate without the extension has no limited use.
    let Some((_, ExtendedKeyUsage(uses))) = certificate.get::<ExtendedKeyUsage>().map_err(damaged)? else {
        return Ok(());
    };
    for (needed, name) in [(CLIENT_USE, "client"), (SERVER_USE, "server")] {
        if !uses.contains(&needed) && !uses.contains(&ANY_USE) {
            let text = format!(
                "{} is not for {name} authentication (extended key usage {name}Auth), but servers of a cluster are \
                 clients of each other: issue a certificate for both",
                path.display()
            );
            return Err(invalid_file(text));
        }
    }
    Ok(())
}

/// Returns whether a certificate may be that of a server. That includes a certificate without an extended key usage.
pub fn may_identify_server(certificate: &CertificateDer<'_>) -> bool {
    let Ok(certificate) = Certificate::from_der(certificate) else { return false };
    match certificate.tbs_certificate.get::<ExtendedKeyUsage>() {
        Ok(Some((_, ExtendedKeyUsage(uses)))) => uses.contains(&SERVER_USE) || uses.contains(&ANY_USE),
        Ok(None) => true,
        Err(_) => false,
    }
}

/// Reads the authorities of the clients' certificates.
fn roots(content: &[u8], path: &Path) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let all = certificates(content, path)?;
    if all.iter().all(uses_p521) {
        return Err(invalid_file(format!("{} has {P521_KEY}", path.display())));
    }
    for root in all {
        if uses_p521(&root) {
            environment::warn(format_args!("an authority in {} has {P521_KEY}", path.display()));
        }
        roots.add(root).map_err(|error| invalid_file(format!("{}: {error}", path.display())))?;
    }
    Ok(roots)
}

fn invalid_file(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}

/// Reads all certificates of a file; at least one.
fn certificates(content: &[u8], path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(content).collect();
    let chain = chain.map_err(|error| invalid_file(format!("{} is damaged: {error:?}", path.display())))?;
    if chain.is_empty() {
        return Err(invalid_file(format!("{} contains no certificate (PEM form)", path.display())));
    }
    for certificate in &chain {
        Certificate::from_der(certificate)
            .map_err(|error| invalid_file(format!("{} contains a damaged certificate: {error}", path.display())))?;
    }
    Ok(chain)
}

/// Logs a warning if a certificate is not valid now. The server starts nevertheless, because its other listeners may be
/// usable.
fn warn_if_expired(certificate: &CertificateDer<'_>, path: &Path) {
    let Ok(certificate) = Certificate::from_der(certificate) else { return };
    let validity = certificate.tbs_certificate.validity;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let path = path.display();
    if now > validity.not_after.to_unix_duration() {
        environment::warn(format_args!("clients will refuse {path}: it was valid until {}", validity.not_after));
    } else if now < validity.not_before.to_unix_duration() {
        environment::warn(format_args!("clients will refuse {path}: it will be valid from {}", validity.not_before));
    }
}

/// Returns whether a handshake failed because the client presented no certificate, or one that is not accepted.
pub fn is_client_certificate_error(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_)))
}

/// Returns the Common Names in the subject of a certificate (08/N-2). Errors: the certificate cannot be read.
pub fn common_names(certificate: &[u8]) -> Result<Vec<String>, x509_cert::der::Error> {
    let subject = Certificate::from_der(certificate)?.tbs_certificate.subject;
    let attributes = subject.0.iter().flat_map(|names| names.0.iter());
    attributes.filter(|name| name.oid == COMMON_NAME).map(|name| decode_text(&name.value)).collect()
}

/// Decodes a text in any of the encodings that certificates use.
fn decode_text(value: &Any) -> Result<String, x509_cert::der::Error> {
    use x509_cert::der::{Tag, Tagged};
    Ok(match value.tag() {
        Tag::PrintableString => value.decode_as::<PrintableStringRef<'_>>()?.to_string(),
        Tag::Ia5String => value.decode_as::<Ia5StringRef<'_>>()?.to_string(),
        Tag::TeletexString => value.decode_as::<TeletexStringRef<'_>>()?.to_string(),
        Tag::BmpString => value.decode_as::<BmpString>()?.to_string(),
        _ => value.decode_as::<Utf8StringRef<'_>>()?.to_string(),
    })
}
