//! Opens the listeners of a server as its settings describe them.

use std::{io, net::SocketAddr, sync::Arc};

use tokio::net::TcpListener;

use crate::{
    engine::{AuthenticationKind, EngineSettings, address},
    frontend::{
        advertised_address::AdvertisedAddress,
        caller::{identity::Authentication, token_cache::TokenCache},
        connection::{
            listener::{Listener, ListenerContext},
            tls::Certificates,
        },
        limits,
    },
    ports::Environment,
};

/// Certificates of each listener.
pub type ListenerCertificates = Vec<Option<Arc<Certificates>>>;

/// Reads the certificates of each listener. Errors: one of them cannot be used.
pub fn read_certificates(settings: &EngineSettings) -> io::Result<ListenerCertificates> {
    let read = |files| Certificates::read(files).map(Arc::new);
    settings.listeners.iter().map(|listener| listener.tls.clone().map(read).transpose()).collect()
}

/// Starts to listen on all addresses, and returns them.
pub async fn open(
    settings: &EngineSettings,
    certificates: ListenerCertificates,
    environment: &Environment,
) -> io::Result<(Vec<Listener>, Vec<SocketAddr>)> {
    let tokens =
        settings.identity_provider.clone().map(|provider| TokenCache::new(provider, environment.clock.clone()));
    let tokens = tokens.map(Arc::new);
    let (mut listeners, mut addresses) = (Vec::new(), Vec::new());
    for (number, (listener, certificates)) in settings.listeners.iter().zip(certificates).enumerate() {
        let socket = TcpListener::bind(&listener.address)
            .await
            .map_err(|error| io::Error::new(error.kind(), format!("cannot listen on {}: {error}", listener.address)))?;
        // `bind` has set the backlog to 128: if many clients connect at once, the others would retry only after more
        // than a second.
        rustix::net::listen(&socket, limits::ACCEPT_BACKLOG)?;
        let address = socket.local_addr()?;
        let authentication = match (listener.authentication, &tokens) {
            (AuthenticationKind::None, _) => Authentication::None,
            (AuthenticationKind::Certificate, _) => Authentication::Certificate,
            (AuthenticationKind::Token, Some(tokens)) => Authentication::Token(tokens.clone()),
            (AuthenticationKind::Token, None) => {
                let text =
                    format!("{} requires tokens, but there is no identity provider to check them", listener.address);
                return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
            }
        };
        let advertised_address =
            listener.advertise.clone().map_or_else(|| address::reachable(address), AdvertisedAddress::Fixed);
        listeners.push(Listener {
            socket,
            certificates,
            context: Arc::new(ListenerContext { index: number, authentication, advertised_address }),
        });
        addresses.push(address);
    }
    Ok((listeners, addresses))
}
