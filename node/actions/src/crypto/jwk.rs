//! JSON Web Keys (RFC 7517, 7518 and 8037).

use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
};
use serde_json::{Map, Value, json};

use super::{
    algorithm::{Name, Usage},
    curve::Curve,
    error::{Error, Result},
    key::{Key, Kind},
    rsa,
};

pub(super) type Jwk = Map<String, Value>;

/// Browsers ignore the unused bits of the last character, so some published keys have them set.
const BASE64URL: GeneralPurpose = GeneralPurpose::new(
    &alphabet::URL_SAFE,
    NO_PAD.with_decode_allow_trailing_bits(true),
);

fn key_type(key: &Key) -> &'static str {
    match key.curve {
        Some(curve) if curve.is_nist() => "EC",
        Some(_) => "OKP",
        None if key.name.is_rsa() => "RSA",
        None => "oct",
    }
}

/// The values that `alg` may have; none if it is ignored.
fn algorithms(key: &Key) -> Vec<String> {
    let hash = key.hash.map_or("", |hash| &hash.name()["SHA-".len()..]);
    let bits = 8 * key.data.len();
    vec![match key.name {
        Name::AesGcm => format!("A{bits}GCM"),
        Name::AesCbc => format!("A{bits}CBC"),
        Name::AesCtr => format!("A{bits}CTR"),
        Name::AesKw => format!("A{bits}KW"),
        Name::Hmac => format!("HS{hash}"),
        Name::RsaPkcs1 => format!("RS{hash}"),
        Name::RsaPss => format!("PS{hash}"),
        Name::Ecdsa => format!("ES{}", 8 * key.curve.map_or(0, Curve::size)),
        Name::Ed25519 => return vec!["Ed25519".into(), "EdDSA".into()],
        Name::Ecdh | Name::X25519 | Name::Hkdf | Name::Pbkdf2 => return Vec::new(),
    }]
}

fn invalid(member: &str, what: &str) -> Error {
    Error::Data(format!(
        "the '{member}' of this JSON Web Key must be {what}"
    ))
}

fn bytes(jwk: &Jwk, member: &str) -> Result<Vec<u8>> {
    let text = jwk.get(member).and_then(Value::as_str);
    let bytes = text.and_then(|text| BASE64URL.decode(text.trim_end_matches('=')).ok());
    bytes.ok_or_else(|| invalid(member, "Base64url"))
}

fn expect(jwk: &Jwk, member: &str, value: &str) -> Result<()> {
    match jwk.get(member).is_some_and(|given| given == value) {
        true => Ok(()),
        false => Err(invalid(member, value)),
    }
}

/// The material of a JSON Web Key. `key` has everything else.
pub(super) fn material(jwk: &Jwk, key: &Key) -> Result<Vec<u8>> {
    expect(jwk, "kty", key_type(key))?;
    if let Some(curve) = key.curve {
        return on_curve(jwk, key.kind, curve);
    }
    if !key.name.is_rsa() {
        return bytes(jwk, "k");
    }
    if jwk.contains_key("oth") {
        return Err(Error::NotSupported(
            "an RSA key must have two primes".into(),
        ));
    }
    let count = match key.kind {
        Kind::Private
            if rsa::COMPONENTS[3..]
                .iter()
                .any(|name| jwk.contains_key(*name)) =>
        {
            8
        }
        Kind::Private => 3,
        _ => 2,
    };
    let numbers = rsa::COMPONENTS[..count].iter().map(|name| bytes(jwk, name));
    rsa::from_components(&numbers.collect::<Result<Vec<_>>>()?)
}

fn on_curve(jwk: &Jwk, kind: Kind, curve: Curve) -> Result<Vec<u8>> {
    expect(jwk, "crv", curve.name())?;
    let mut raw = bytes(jwk, "x")?;
    if raw.len() != curve.size() {
        return Err(invalid("x", &format!("{} bytes", curve.size())));
    }
    if curve.is_nist() {
        raw = [vec![4], raw, bytes(jwk, "y")?].concat();
    }
    let public = curve.parse_raw(&raw)?;
    if kind == Kind::Public {
        return Ok(public);
    }
    let private = bytes(jwk, "d")?;
    match curve.public_of(&private)? == public {
        true => Ok(private),
        false => Err(invalid("d", "the private key of its public part")),
    }
}

/// Requires that a JSON Web Key allows what the imported key does.
pub(super) fn check_restrictions(jwk: &Jwk, key: &Key) -> Result<()> {
    let algorithms = algorithms(key);
    if let Some(given) = jwk.get("alg").filter(|_| !algorithms.is_empty())
        && !algorithms.iter().any(|algorithm| given == algorithm)
    {
        return Err(invalid("alg", &algorithms.join(" or ")));
    }
    if jwk.contains_key("use") && !key.usages.is_empty() {
        let signs = key.name.usages().contains(&Usage::Sign);
        expect(jwk, "use", if signs { "sig" } else { "enc" })?;
    }
    if let Some(operations) = jwk.get("key_ops") {
        let operations = operations.as_array().filter(|all| all.len() <= 64);
        let count = |operation: &Value| {
            operations
                .into_iter()
                .flatten()
                .filter(|other| *other == operation)
                .count()
        };
        let is_distinct =
            operations.is_some_and(|all| all.iter().all(|operation| count(operation) == 1));
        if !is_distinct || key.usages.iter().any(|usage| count(&json!(usage)) == 0) {
            let what = format!("a list that has each of {} once", json!(key.usages));
            return Err(invalid("key_ops", &what));
        }
    }
    match key.extractable && jwk.get("ext") == Some(&Value::Bool(false)) {
        true => Err(invalid("ext", "true for an extractable key")),
        false => Ok(()),
    }
}

pub(super) fn export(key: &Key) -> Result<Jwk> {
    let mut jwk = Jwk::from_iter([("kty".to_owned(), json!(key_type(key)))]);
    let mut members: Vec<(&str, Vec<u8>)> = Vec::new();
    if let Some(curve) = key.curve {
        jwk.insert("crv".into(), curve.name().into());
        let public = match key.kind {
            Kind::Private => curve.public_of(&key.data)?,
            _ => curve.parse_raw(&key.data)?,
        };
        let coordinates = public[usize::from(curve.is_nist())..].chunks(curve.size());
        members.extend(["x", "y"].into_iter().zip(coordinates.map(<[u8]>::to_vec)));
        members.extend((key.kind == Kind::Private).then(|| ("d", key.data.clone())));
    } else if key.name.is_rsa() {
        members.extend(
            rsa::COMPONENTS
                .into_iter()
                .zip(rsa::components(key.kind, &key.data)?),
        );
    } else {
        members.push(("k", key.data.clone()));
    }
    for (name, bytes) in members {
        jwk.insert(name.into(), BASE64URL.encode(bytes).into());
    }
    if key.name != Name::Ecdsa
        && let Some(algorithm) = algorithms(key).into_iter().next()
    {
        jwk.insert("alg".into(), algorithm.into());
    }
    jwk.insert("key_ops".into(), json!(key.usages));
    jwk.insert("ext".into(), key.extractable.into());
    Ok(jwk)
}
