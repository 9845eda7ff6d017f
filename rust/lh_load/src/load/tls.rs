//! Encrypts connections with TLS.

use std::{error::Error, path::PathBuf, sync::Arc};

use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, RootCertStore,
        crypto::ring,
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    },
};

/// The PEM files of a client.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The authority that has signed the certificates of the servers.
    pub authority: PathBuf,
    /// The client's certificate and private key, if the servers ask for them.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// Performs the TLS handshake with the server at `HOST:PORT`.
pub async fn connect(
    stream: TcpStream,
    server: &str,
    files: &TlsFiles,
) -> Result<TlsStream<TcpStream>, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(&files.authority)? {
        roots.add(certificate?)?;
    }
    #[expect(deprecated, reason = "the server has the same")]
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let mut config = match &files.identity {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
            builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key)?)?
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    let host = server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned())?;
    Ok(TlsConnector::from(Arc::new(config)).connect(name, stream).await?)
}
