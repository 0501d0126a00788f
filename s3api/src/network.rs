//! IP networks in CIDR notation.

use std::net::IpAddr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network {
    address: IpAddr,
    pub(crate) prefix_len: u8,
}

impl Network {
    /// An address without a prefix length is a network of one.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (address, prefix_len) = match text.split_once('/') {
            Some((address, len)) => (address, Some(len.parse::<u8>().ok()?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let prefix_len = prefix_len.unwrap_or(bits);
        (prefix_len <= bits).then_some(Self { address, prefix_len })
    }

    pub(crate) fn contains(self, address: IpAddr) -> bool {
        let bits = |address: IpAddr| match address {
            IpAddr::V4(address) => (u128::from(address.to_bits()) << 96, true),
            IpAddr::V6(address) => (address.to_bits(), false),
        };
        // A client of an IPv4 network is seen as an IPv6 one where the server listens on both.
        let ((a, a_is_v4), (b, b_is_v4)) = (bits(address.to_canonical()), bits(self.address));
        let differ = (a ^ b).checked_shr(128 - u32::from(self.prefix_len)).unwrap_or(0);
        a_is_v4 == b_is_v4 && differ == 0
    }
}
