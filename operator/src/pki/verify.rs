//! Checks certificates as the pods and their clients will. Pure.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use rustls::{
    RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    crypto::aws_lc_rs::default_provider,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::{ParsedCertificate, WebPkiClientVerifier},
    sign::CertifiedKey,
};

use super::{Identity, Pair};

const PEM_END: &str = "-----END CERTIFICATE-----";

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?;
    ensure!(!all.is_empty(), "it holds no PEM certificate");
    Ok(all)
}

fn roots(bundle: &str) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(bundle)? {
        roots.add(certificate)?;
    }
    Ok(roots)
}

/// Checks that a CA in `bundle` issued `leaf` for both server and client authentication.
///
/// # Errors
/// The reason that a peer would refuse it.
pub fn chain(leaf: &Pair, bundle: &str, now: Timestamp) -> Result<()> {
    // The verifier's own message contains the current time, which would keep changing the status.
    let valid = validity(leaf).context("tls.crt")?;
    let (from, to) = (
        Timestamp::from_second(valid.start)?,
        Timestamp::from_second(valid.end).unwrap_or(Timestamp::MAX),
    );
    ensure!(now <= to, "tls.crt expired at {to}");
    ensure!(now >= from, "tls.crt is not valid until {from}");
    let roots = roots(bundle).context("ca.crt")?;
    let chain = certificates(&leaf.certificate).context("tls.crt")?;
    let first_is_ca =
        x509_parser::parse_x509_certificate(&chain[0]).is_ok_and(|(_, one)| one.is_ca());
    ensure!(
        !first_is_ca,
        "tls.crt starts with a CA certificate; put the server's certificate first, followed by its issuers"
    );
    let now = UnixTime::since_unix_epoch(now.as_duration().unsigned_abs());
    let algorithms = default_provider().signature_verification_algorithms.all;
    let parsed = ParsedCertificate::try_from(&chain[0]).context("tls.crt")?;
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &chain[1..], now, algorithms)
        .context("tls.crt is not a valid server certificate under ca.crt")?;
    WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into())
        .build()?
        .verify_client_cert(&chain[0], &chain[1..], now)
        .context("tls.crt is not valid for client authentication")?;
    Ok(())
}

/// Checks the chain, the key, and that the certificate is valid for all `names`.
///
/// # Errors
/// The first problem found.
pub fn identity(identity: &Identity, names: &[String], now: Timestamp) -> Result<()> {
    chain(&identity.leaf, &identity.ca_bundle, now)?;
    let chain = certificates(&identity.leaf.certificate)?;
    let parsed = ParsedCertificate::try_from(&chain[0])?;
    for name in names {
        let valid = verify_server_name(&parsed, &ServerName::try_from(name.as_str())?).is_ok();
        ensure!(valid, "tls.crt is not valid for the name {name}");
    }
    // The parser's error may quote the key.
    let key = PrivateKeyDer::from_pem_slice(identity.leaf.key.as_bytes())
        .ok()
        .context("tls.key holds no PEM private key")?;
    CertifiedKey::from_der(chain.clone(), key, &default_provider())
        .context("tls.key does not match tls.crt")?;
    Ok(())
}

fn blocks(bundle: &str) -> impl Iterator<Item = &str> {
    bundle
        .split_inclusive(PEM_END)
        .map(str::trim)
        .filter(|block| block.ends_with(PEM_END))
}

pub(super) fn includes(bundle: &str, other: &str) -> bool {
    blocks(other).all(|wanted| blocks(bundle).any(|block| block == wanted))
}

pub(super) fn union(first: &str, second: &str) -> String {
    let rest = blocks(second).filter(|block| !includes(first, block));
    blocks(first)
        .chain(rest)
        .flat_map(|block| [block, "\n"])
        .collect()
}

/// Whether `other` comes from the same CA as the current certificate.
pub(super) fn same_ca(current: &Identity, other: &Pair, now: Timestamp) -> bool {
    blocks(&current.ca_bundle)
        .any(|ca| chain(&current.leaf, ca, now).is_ok() && chain(other, ca, now).is_ok())
}

/// The first certificate's validity, in Unix seconds.
pub(crate) fn validity(pair: &Pair) -> Result<Range<i64>> {
    let chain = certificates(&pair.certificate)?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&chain[0])?;
    Ok(parsed.validity().not_before.timestamp()..parsed.validity().not_after.timestamp())
}

/// The number of alternative names in the first certificate.
pub(super) fn name_count(pair: &Pair) -> Result<usize> {
    let chain = certificates(&pair.certificate)?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&chain[0])?;
    Ok(parsed
        .subject_alternative_name()?
        .map_or(0, |names| names.value.general_names.len()))
}
