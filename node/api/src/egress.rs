//! The destinations that actions may connect to: those that are public or on the allow list, and
//! not on the deny list. The node's own networks are not public.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// The most entries in each list.
pub const MAX_ENTRIES: usize = 64;

const fn v4(a: u8, b: u8, c: u8, length: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, 0), length)
}

const fn v6(a: u16, b: u16, length: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0), length)
}

/// IANA's special-purpose ranges that are not globally reachable, multicast, GKE's default range
/// for Services, and the address of Azure's host agent.
const RESERVED_V4: [Ipv4Net; 16] = [
    v4(0, 0, 0, 8),
    v4(10, 0, 0, 8),
    v4(34, 118, 224, 20),
    v4(100, 64, 0, 10),
    v4(127, 0, 0, 8),
    Ipv4Net::new_assert(Ipv4Addr::new(168, 63, 129, 16), 32),
    v4(169, 254, 0, 16),
    v4(172, 16, 0, 12),
    v4(192, 0, 0, 24),
    v4(192, 0, 2, 24),
    v4(192, 88, 99, 24),
    v4(192, 168, 0, 16),
    v4(198, 18, 0, 15),
    v4(198, 51, 100, 24),
    v4(203, 0, 113, 24),
    v4(224, 0, 0, 3),
];
const GLOBAL_V6: Ipv6Net = v6(0x2000, 0, 3);
/// Within [`GLOBAL_V6`]: protocol assignments such as Teredo, documentation, and 6to4.
const RESERVED_V6: [Ipv6Net; 4] = [
    v6(0x2001, 0, 23),
    v6(0x2001, 0xdb8, 32),
    v6(0x2002, 0, 16),
    v6(0x3fff, 0, 20),
];
const NAT64: Ipv6Net = v6(0x64, 0xff9b, 96);
/// The prefix length of the IPv6 network that a cloud gives a VPC, and a provider a site. A pod's own
/// prefix is far longer, and covers no other pod.
const SITE_PREFIX: u8 = 56;
/// Domains that exist only inside a cluster or a private network. Their addresses can look public,
/// as those of IPv6 pods do.
const PRIVATE_DOMAINS: [&str; 6] = [
    ".svc",
    ".local",
    ".localhost",
    ".localdomain",
    ".internal",
    ".home.arpa",
];

/// The address that a connection really reaches: some IPv6 addresses stand for an IPv4 one.
fn target(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) if NAT64.contains(&v6) => Ipv4Addr::from_bits(v6.to_bits() as u32).into(),
        address => address,
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => !RESERVED_V4.iter().any(|net| net.contains(&v4)),
        IpAddr::V6(v6) => {
            GLOBAL_V6.contains(&v6) && !RESERVED_V6.iter().any(|net| net.contains(&v6))
        }
    }
}

/// A name without a dot resolves only through a search domain or the hosts file.
fn is_private_name(name: &str) -> bool {
    !name.contains('.') || PRIVATE_DOMAINS.iter().any(|domain| name.ends_with(domain))
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Destinations {
    networks: Vec<IpNet>,
    /// In lower case. One that starts with a dot matches the names that end with it.
    names: Vec<String>,
}

impl Destinations {
    fn has_address(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|net| net.contains(&address))
    }

    fn has_name(&self, name: &str) -> bool {
        let matches = |listed: &String| {
            name == listed || listed.starts_with('.') && name.ends_with(listed.as_str())
        };
        self.names.iter().any(matches)
    }
}

/// The destinations that are allowed although they are not public, and those that are denied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    allowed: Destinations,
    denied: Destinations,
    own: Destinations,
}

impl Policy {
    /// Takes the networks around the node's own addresses for private.
    #[must_use]
    pub fn beside(mut self, addresses: impl IntoIterator<Item = IpNet>) -> Self {
        let network = |address: IpNet| match address {
            IpNet::V6(v6) => {
                Ipv6Net::new_assert(v6.addr(), v6.prefix_len().min(SITE_PREFIX)).into()
            }
            IpNet::V4(_) => address,
        };
        self.own.networks = addresses.into_iter().map(network).collect();
        self
    }

    /// Sets the deny list, which has the same format as the allow list and takes precedence.
    ///
    /// # Errors
    /// If an entry is malformed, or there are too many.
    pub fn denying(self, list: &str) -> Result<Self, String> {
        Ok(Self {
            denied: list.parse()?,
            ..self
        })
    }

    /// Whether a connection to `address` is allowed. `name` is the host name that resolved to it.
    pub fn allows(&self, name: Option<&str>, address: IpAddr) -> bool {
        self.check(name, None, address).is_ok()
    }

    /// Like [`Self::allows`]. `canonical` is the name after search domains and aliases. It can make
    /// a destination private or denied, but never allowed.
    ///
    /// # Errors
    /// Why the connection is refused, and the setting that decides this.
    pub fn check(
        &self,
        name: Option<&str>,
        canonical: Option<&str>,
        address: IpAddr,
    ) -> Result<(), String> {
        let normal = |name: &str| name.trim_end_matches('.').to_ascii_lowercase();
        let name = name.map(normal);
        let canonical = canonical.map(normal);
        let names = || name.iter().chain(&canonical);
        let reached = target(address);
        let host = || name.clone().unwrap_or_else(|| address.to_string());
        if self.denied.has_address(address)
            || self.denied.has_address(reached)
            || names().any(|name| self.denied.has_name(name))
        {
            return Err(format!(
                "{} is denied by spec.app.egress.deny or FLOWER_EGRESS_DENY",
                host()
            ));
        }
        let is_own = self.own.has_address(reached);
        if is_public(reached) && !is_own && !names().any(|name| is_private_name(name))
            || self.allowed.has_address(reached)
            || name.iter().any(|name| self.allowed.has_name(name))
        {
            return Ok(());
        }
        let what = match is_own && is_public(reached) {
            true => "in one of this node's own networks",
            false => "a private, loopback or link-local destination",
        };
        Err(format!(
            "{} is {what}; to allow it, add it to \
             spec.app.egress.allow or FLOWER_EGRESS_ALLOW",
            host()
        ))
    }
}

fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        (1..=63).contains(&label.len()) && label.bytes().all(plain)
    };
    let last = name.rsplit('.').next().unwrap_or_default();
    name.len() <= 253 && name.split('.').all(is_label) && last.parse::<u64>().is_err()
}

impl FromStr for Policy {
    type Err = String;

    /// Parses the allow list: addresses, networks, host names and `*.domain` patterns, separated by
    /// commas.
    fn from_str(list: &str) -> Result<Self, String> {
        Ok(Self {
            allowed: list.parse()?,
            ..Self::default()
        })
    }
}

impl FromStr for Destinations {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        let mut all = Self::default();
        for entry in list.split(',').map(str::trim).filter(|e| !e.is_empty()) {
            let network = without_leading_zeros(entry)
                .parse()
                .or_else(|_| entry.parse::<IpAddr>().map(IpNet::from));
            match network {
                Ok(network) => all.networks.push(network),
                Err(_) if is_host_name(entry.strip_prefix("*.").unwrap_or(entry)) => {
                    let name = entry.trim_start_matches('*');
                    all.names.push(name.to_ascii_lowercase());
                }
                Err(_) => {
                    return Err(format!(
                        "'{entry:.80}' is not an address, a network such as 10.0.0.0/8, a host \
                         name or a pattern such as *.svc.cluster.local; leave out any scheme or port"
                    ));
                }
            }
        }
        match all.networks.len() + all.names.len() > MAX_ENTRIES {
            true => Err(format!("the list has more than {MAX_ENTRIES} entries")),
            false => Ok(all),
        }
    }
}

/// Reads the numbers of a network such as `010.0.0.0/08` as decimal.
fn without_leading_zeros(network: &str) -> String {
    let trimmed = network.split_inclusive(['.', '/']).map(|mut number| {
        while let [b'0', b'0'..=b'9', ..] = number.as_bytes() {
            number = &number[1..];
        }
        number
    });
    trimmed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(list: &str, name: Option<&str>, address: &str) -> bool {
        let policy: Policy = list.parse().unwrap();
        policy.allows(name, address.parse().unwrap())
    }

    #[test]
    fn only_public_addresses_are_allowed_by_default() {
        let refused = "0.0.0.0 10.1.2.3 34.118.224.1 34.118.239.255 \
            100.100.100.200 127.0.0.1 127.255.0.9 168.63.129.16 \
            169.254.169.254 172.16.0.1 172.31.255.255 192.168.1.1 198.19.0.1 224.0.0.1 \
            255.255.255.255 :: ::1 ::127.0.0.1 ::ffff:10.0.0.1 64:ff9b::a9fe:a9fe 64:ff9b:1::1 \
            fc00::1 fd00:ec2::254 fe80::1 ff02::1 2001::1 2001:db8::1 2002:7f00:1::";
        for address in refused.split_whitespace() {
            assert!(!allows("", Some("example.com"), address), "{address}");
        }
        let public = "1.1.1.1 34.118.223.255 34.118.240.0 \
            100.128.0.1 172.15.0.1 172.32.0.1 ::ffff:8.8.8.8 64:ff9b::808:808 \
            2606:4700::1111 2001:4860::1";
        for address in public.split_whitespace() {
            assert!(allows("", None, address), "{address}");
        }
    }

    #[test]
    fn the_list_allows_networks_and_names() {
        let list = "10.0.0.0/16, ::1, Mail.corp, *.svc.cluster.local";
        for (name, address, expected) in [
            (None, "10.0.9.9", true),
            (None, "::ffff:10.0.9.9", true),
            (None, "10.1.0.1", false),
            (None, "::1", true),
            (None, "127.0.0.1", false),
            (Some("mail.CORP."), "192.168.0.1", true),
            (Some("gmail.corp"), "192.168.0.1", false),
            (Some("a.b.svc.cluster.local"), "192.168.0.1", true),
            (Some("evilsvc.cluster.local"), "192.168.0.1", false),
            (
                Some("a.svc.cluster.local.example.com"),
                "192.168.0.1",
                false,
            ),
        ] {
            assert_eq!(allows(list, name, address), expected, "{name:?} {address}");
        }
    }

    #[test]
    fn leading_zeros_in_a_network_are_decimal() {
        for list in ["010.000.0.0/16", "10.0.0.0/016", "10.00.0.0/08"] {
            assert!(allows(list, None, "10.0.9.9"), "{list}");
            assert!(!allows(list, None, "192.168.0.1"), "{list}");
        }
    }

    #[test]
    fn cluster_names_are_private_whatever_their_address() {
        let global = "2600:1f14::1";
        let private = "mail mail.shop.svc Mail.shop.svc.cluster.local. 1-2.shop.pod.cluster.local \
            ip-1.ec2.internal";
        for name in private.split_whitespace() {
            assert!(!allows("", Some(name), global), "{name}");
            assert!(allows(name.trim_end_matches('.'), Some(name), global));
            assert!(allows("2600:1f14::/32", Some(name), global), "{name}");
        }
        for name in ["index.svc.example.com", "local.example.com", "mail.shop"] {
            assert!(allows("", Some(name), global), "{name}");
        }
        let canonical = Some("mail.shop.svc.cluster.local");
        let check = |list: &str| {
            let policy: Policy = list.parse().unwrap();
            policy.check(Some("mail.shop"), canonical, global.parse().unwrap())
        };
        assert!(check("").unwrap_err().starts_with("mail.shop is a private"));
        assert!(check("*.cluster.local").is_err());
        assert_eq!(check("mail.shop"), Ok(()));
    }

    #[test]
    fn the_networks_around_the_nodes_addresses_are_private() {
        let own = [
            "2600:1f14:a:b01:c::7/128",
            "35.1.2.3/24",
            "2a01:4f8:1::1/48",
            "::1/128",
        ];
        let beside = |list: &str| {
            let policy: Policy = list.parse().unwrap();
            policy.beside(own.map(|address| address.parse().unwrap()))
        };
        for (address, is_allowed) in [
            ("2600:1f14:a:b01:c::7", false),
            ("2600:1f14:a:b01:d::1", false),
            ("2600:1f14:a:bff::1", false),
            ("2600:1f14:a:c00::1", true),
            ("2a01:4f8:1:ff00::1", false),
            ("2a01:4f8:2::1", true),
            ("35.1.2.200", false),
            ("::ffff:35.1.2.200", false),
            ("64:ff9b::2301:2c8", false),
            ("35.1.3.1", true),
            ("2606:4700::1111", true),
        ] {
            let address = address.parse().unwrap();
            let checked = beside("").check(Some("example.com"), None, address);
            let names_the_cause = checked.map_err(|why| why.contains("own networks"));
            assert_eq!(
                names_the_cause,
                if is_allowed { Ok(()) } else { Err(true) },
                "{address}"
            );
            assert!(
                beside("2000::/3, 35.0.0.0/8").allows(None, address),
                "{address}"
            );
            assert!(beside("example.com").allows(Some("example.com"), address));
        }
    }

    #[test]
    fn the_deny_list_takes_precedence() {
        let policy: Policy = "10.0.0.0/8, db.corp".parse().unwrap();
        let policy = policy.denying("10.0.0.1, 8.8.8.0/24, 2600:1f14::/32, *.example.org");
        let policy = policy.unwrap();
        for (name, canonical, address, is_denied) in [
            (None, None, "10.0.0.1", true),
            (None, None, "10.0.0.2", false),
            (Some("db.corp"), None, "10.0.0.1", true),
            (None, None, "::ffff:8.8.8.8", true),
            (None, None, "64:ff9b::808:808", true),
            (Some("example.com"), None, "2600:1f14::1", true),
            (Some("A.Example.org."), None, "1.1.1.1", true),
            (Some("example.com"), Some("a.example.org"), "1.1.1.1", true),
            (Some("example.com"), None, "1.1.1.1", false),
        ] {
            let refusal = policy
                .check(name, canonical, address.parse().unwrap())
                .err();
            let names_the_list = refusal.map(|why| why.contains("egress.deny"));
            assert_eq!(names_the_list, is_denied.then_some(true), "{address}");
        }
        assert!(policy.denying("http://a").is_err());
    }

    #[test]
    fn malformed_entries_are_refused() {
        for entry in [
            "*",
            "*.",
            "10.0.0.0/33",
            "10.0.0",
            "http://a",
            "a:80",
            "a b",
            "a.*.b",
        ] {
            assert!(entry.parse::<Policy>().is_err(), "{entry}");
        }
        assert!("a,".repeat(MAX_ENTRIES + 1).parse::<Policy>().is_err());
    }
}
