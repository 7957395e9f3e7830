//! Chooses which handshake to evict when all slots are in use: one from the source with the most handshakes in
//! progress.
//!
//! A handshake takes a round trip. If any handshake could be evicted, a flood would abort nearly all handshakes on slow
//! links and lock members out. A peer cannot spoof its address, because it has already completed the TCP handshake from
//! it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use raft_proto::types::Time;

/// This many handshakes from a known source are not counted, so that no number of other sources can evict them.
const KNOWN_SOURCE_ALLOWANCE: isize = 2;
/// Maximum number of known sources.
const MAX_KNOWN_SOURCES: usize = 4096;

/// An IPv4 address, or the first 64 bits of an IPv6 address, because a machine can choose the remaining bits (RFC 4291,
/// section 2.5.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Source {
    V4(u32),
    V6(u64),
}

impl From<IpAddr> for Source {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::V4(address.to_bits()),
            IpAddr::V6(address) => Self::V6((address.to_bits() >> 64) as u64),
        }
    }
}

/// An inbound handshake that is in progress.
#[derive(Clone, Copy)]
pub(super) struct Handshake {
    pub(super) source: Source,
    pub(super) accepted_at: Time,
    pub(super) slot: usize,
}

/// The handshakes that a new connection competes with.
pub(super) struct Busiest {
    /// The handshakes of the busiest sources. Empty if the new connection alone makes its source the busiest.
    pub(super) handshakes: Vec<Handshake>,
    /// Whether these sources are busier than the source of the new connection.
    pub(super) exceed_newcomer: bool,
}

/// The sources that probably belong to members or clients: those at which a peer has authenticated, and the addresses
/// of the members that this server has dialed.
#[derive(Default)]
pub(super) struct KnownSources(BTreeSet<Source>);

impl KnownSources {
    /// Adds a source. At the limit, it replaces an arbitrary one.
    pub(super) fn insert(&mut self, address: IpAddr) {
        let source = Source::from(address);
        if self.0.len() >= MAX_KNOWN_SOURCES && !self.0.contains(&source) {
            self.0.pop_last();
        }
        self.0.insert(source);
    }

    /// Finds the sources with the most handshakes, counting a new connection from `newcomer`.
    pub(super) fn busiest(&self, mut handshakes: Vec<Handshake>, newcomer: Source) -> Busiest {
        let load = |source: Source, count: usize| {
            let allowance = if self.0.contains(&source) { KNOWN_SOURCE_ALLOWANCE } else { 0 };
            count.cast_signed() + isize::from(source == newcomer) - allowance
        };
        let own_load = load(newcomer, handshakes.iter().filter(|handshake| handshake.source == newcomer).count());

        handshakes.sort_unstable_by_key(|handshake| handshake.source);
        let (mut max_load, mut busiest) = (own_load, Vec::new());
        for of_source in handshakes.chunk_by(|one, other| one.source == other.source) {
            let load = load(of_source[0].source, of_source.len());
            if load > max_load {
                max_load = load;
                busiest.clear();
            }
            if load == max_load {
                busiest.extend_from_slice(of_source);
            }
        }
        Busiest { handshakes: busiest, exceed_newcomer: max_load > own_load }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the positions in `addresses` of the handshakes that a connection from `newcomer` competes with.
    fn busiest(known: &KnownSources, addresses: &str, newcomer: &str) -> Vec<usize> {
        let source = |text: &str| Source::from(text.parse::<IpAddr>().unwrap());
        let handshake = |(slot, text)| Handshake { source: source(text), accepted_at: Time(0), slot };
        let busiest =
            known.busiest(addresses.split_whitespace().enumerate().map(handshake).collect(), source(newcomer));

        let mut slots: Vec<_> = busiest.handshakes.iter().map(|handshake| handshake.slot).collect();
        slots.sort_unstable();
        slots
    }

    #[test]
    fn a_source_is_an_address_in_ipv4_and_a_network_in_ipv6() {
        for (addresses, expected) in [
            ("", &[][..]),
            ("192.0.2.1 192.0.2.2 192.0.2.1", &[0, 2]),
            ("192.0.2.1 192.0.2.2 2001:db8::1", &[0, 1, 2]),
            ("2001:db8::1 2001:db8:0:1::1 2001:db8:0:0:ffff::2", &[0, 2]),
            ("::ffff:192.0.2.1 ::ffff:192.0.2.2 192.0.2.2", &[1, 2]),
        ] {
            assert_eq!(busiest(&KnownSources::default(), addresses, "192.0.2.9"), expected, "{addresses}");
        }
    }

    #[test]
    fn a_new_connection_counts_against_its_own_source() {
        assert_eq!(busiest(&KnownSources::default(), "192.0.2.1 192.0.2.2", "192.0.2.2"), [1]);
    }

    #[test]
    fn a_known_source_is_spared_only_within_its_allowance() {
        let mut known = KnownSources::default();
        known.insert([192, 0, 2, 1].into());
        assert_eq!(busiest(&known, "192.0.2.1 192.0.2.1", "192.0.2.9"), [0; 0]);
        assert_eq!(busiest(&known, "192.0.2.1 192.0.2.1 192.0.2.2", "192.0.2.9"), [2]);
        assert_eq!(busiest(&known, "192.0.2.1 192.0.2.1 192.0.2.1 192.0.2.2", "192.0.2.1"), [0, 1, 2]);
    }

    #[test]
    fn the_number_of_known_sources_is_limited() {
        let mut known = KnownSources::default();
        for number in 0..2 * MAX_KNOWN_SOURCES as u32 {
            known.insert(number.to_be_bytes().into());
        }
        assert_eq!(known.0.len(), MAX_KNOWN_SOURCES);
    }
}
