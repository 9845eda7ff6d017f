//! Opens connections with TLS. Whatever is refused here is left to gRPC's library, which accepts more kinds of
//! certificates (09/E-1871).

use std::{error::Error, fmt, io, sync::Arc, time::SystemTime};

use http::Uri;
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        self, ClientConfig, RootCertStore,
        crypto::ring,
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    },
};
use tower::ServiceExt;
use x509_cert::{
    Certificate,
    der::Decode,
    ext::pkix::{BasicConstraints, KeyUsage},
};

type ConnectFailure = Box<dyn Error + Send + Sync>;

/// Name of HTTP/2 in the TLS handshake (ALPN).
const HTTP2: &[u8] = b"h2";

/// A failure of the handshake that another attempt would repeat.
#[derive(Debug)]
pub(super) struct HandshakeRefusal(String);

impl fmt::Display for HandshakeRefusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the TLS handshake was refused: {}", self.0)
    }
}

impl Error for HandshakeRefusal {}

/// The certificates of a client, in PEM form.
pub struct ClientCertificates {
    /// The authorities that may sign the server's certificate.
    pub roots: Vec<u8>,
    /// The client's key and its chain of certificates; `None` = it presents none.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl ClientCertificates {
    /// Connects to a server whose certificate is valid for the host of `uri`.
    pub(super) async fn connect(
        self: Arc<Self>,
        tcp: HttpConnector,
        uri: Uri,
    ) -> Result<TokioIo<TlsStream<TcpStream>>, ConnectFailure> {
        let refused = |cause: &dyn Error| ConnectFailure::from(HandshakeRefusal(cause.to_string()));
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|error| refused(&error))?;
        let stream = tcp.oneshot(uri).await?.into_inner();
        // Each connection has its own configuration, so that no session is resumed without a check of the certificate.
        let config = self.to_config().map_err(|error| refused(&*error))?;
        let stream = match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
            Err(error) if is_tls_error(&error) => return Err(refused(&error)),
            other => other?,
        };
        if stream.get_ref().1.alpn_protocol() != Some(HTTP2) {
            return Err(refused(&rustls::Error::NoApplicationProtocol));
        }
        Ok(TokioIo::new(stream))
    }

    fn to_config(&self) -> Result<ClientConfig, ConnectFailure> {
        let listed = CertificateDer::pem_slice_iter(&self.roots).collect::<Result<Vec<_>, _>>()?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.into_iter().filter(|root| is_valid_root(root)));
        #[expect(deprecated, reason = "the server has the same")]
        let provider = Arc::new(ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = match &self.identity {
            Some((key, chain)) => builder.with_client_auth_cert(
                CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>()?,
                PrivateKeyDer::from_pem_slice(key)?,
            )?,
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![HTTP2.to_vec()];
        Ok(config)
    }
}

/// Returns whether a certificate is that of a root authority, and valid now. rustls would trust any listed one.
fn is_valid_root(certificate: &[u8]) -> bool {
    let Ok(Certificate { tbs_certificate: root, .. }) = Certificate::from_der(certificate) else { return false };
    let validity = root.validity.not_before.to_system_time()..=root.validity.not_after.to_system_time();
    root.subject == root.issuer
        && validity.contains(&SystemTime::now())
        && matches!(root.get::<BasicConstraints>(), Ok(Some((_, constraints))) if constraints.ca)
        && root.get::<KeyUsage>().is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.key_cert_sign()))
}

/// Returns whether an error is one of TLS, and not of the socket.
fn is_tls_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn Error + Send + Sync>::is::<rustls::Error>)
}

/// Returns whether the server has refused the client's certificate, and so has read no request. In TLS 1.3, the client
/// learns that after its handshake. HTTP/2 keeps only the text of that error.
pub(super) fn is_certificate_alert(error: &dyn Error) -> bool {
    let text = error.to_string();
    text.split_once("received fatal alert: ")
        .is_some_and(|(_, alert)| alert.contains("Certificate") || alert.contains("UnknownCA"))
}
