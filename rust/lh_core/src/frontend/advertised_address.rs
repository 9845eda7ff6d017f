//! Determines the address that workers connect to for polling (04/TW-29).

use http::uri::Authority;
use lh_machine::pb;

/// Maximum length of a name in the Domain Name System. Longer texts are no addresses.
const MAX_HOST_BYTES: usize = 253;

/// Address at which workers find this server.
#[derive(Clone, Debug, PartialEq)]
pub enum AdvertisedAddress {
    /// The same address for every client.
    Fixed(pb::LhHostInfo),
    /// The address that the client has called, because the server listens on all addresses and knows none of its names.
    /// The value is the fallback for a request that names no host and port.
    FromRequest(pb::LhHostInfo),
}

impl AdvertisedAddress {
    /// Returns the address for a client that has called `authority`.
    pub fn resolve(&self, authority: Option<&Authority>) -> pb::LhHostInfo {
        match self {
            Self::Fixed(host) => host.clone(),
            Self::FromRequest(fallback) => authority.and_then(host_of_request).unwrap_or_else(|| fallback.clone()),
        }
    }
}

/// Returns host and port of a request if it has both.
fn host_of_request(authority: &Authority) -> Option<pb::LhHostInfo> {
    let port = authority.port_u16().filter(|port| *port > 0)?;
    let host = authority.host();
    let is_name = !host.is_empty() && host.len() <= MAX_HOST_BYTES;
    is_name.then(|| pb::LhHostInfo { host: host.to_owned(), port: i32::from(port) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn host(host: &str, port: i32) -> pb::LhHostInfo {
        pb::LhHostInfo { host: host.to_owned(), port }
    }

    /// 04/TW-29: a worker gets the address that it has just reached, or the configured one if that name is unusable.
    #[test]
    fn workers_get_the_address_that_they_called() {
        let advertised = AdvertisedAddress::FromRequest(host("localhost", 2023));
        let resolved = |authority: &str| advertised.resolve(Some(&authority.parse().unwrap()));
        assert_eq!(resolved("engine:2023"), host("engine", 2023));
        assert_eq!(resolved("10.0.0.7:443"), host("10.0.0.7", 443));
        assert_eq!(resolved("[fe80::1]:2023"), host("[fe80::1]", 2023));
        for unusable in ["engine".to_owned(), "engine:0".to_owned(), format!("{}:2023", "a".repeat(300))] {
            assert_eq!(resolved(&unusable), host("localhost", 2023), "{unusable}");
        }
        assert_eq!(advertised.resolve(None), host("localhost", 2023));
        let fixed = AdvertisedAddress::Fixed(host("engine.example", 443));
        assert_eq!(fixed.resolve(Some(&"engine:2023".parse().unwrap())), host("engine.example", 443));
    }
}
