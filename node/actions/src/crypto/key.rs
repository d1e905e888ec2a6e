//! Generates, imports and exports keys.

use base64::{Engine, engine::general_purpose::STANDARD};
use flower_api::plain;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

use super::{
    algorithm::{self, Algorithm, Hash, Name, Usage},
    curve::Curve,
    error::{Error, Result},
    jwk::{self, Jwk},
    random::Random,
    rsa,
};

/// The size of a secret that is generated or derived, and of a JSON Web Key.
const MAX_BYTES: usize = 64 << 10;
const AES_BITS: [u32; 3] = [128, 192, 256];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Kind {
    Secret,
    Public,
    Private,
}

impl Kind {
    fn allows(self, usage: Usage) -> bool {
        self == Self::Secret || (self == Self::Public) == (usage == Usage::Verify)
    }
}

/// A key, as a `CryptoKey` holds it between operations.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Key {
    pub name: Name,
    #[serde(rename = "type")]
    pub kind: Kind,
    pub hash: Option<Hash>,
    pub curve: Option<Curve>,
    pub extractable: bool,
    pub usages: Vec<Usage>,
    /// The bytes of a secret, or a key in the form of [`rsa`] or [`Curve`].
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub data: Vec<u8>,
}

fn to_base64<S: Serializer>(bytes: &[u8], to: S) -> std::result::Result<S::Ok, S::Error> {
    to.serialize_str(&STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(from: D) -> std::result::Result<Vec<u8>, D::Error> {
    STANDARD
        .decode(String::deserialize(from)?)
        .map_err(de::Error::custom)
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Format {
    Raw,
    Spki,
    Pkcs8,
    Jwk,
}

impl Format {
    pub fn named(name: &str) -> Result<Self> {
        let unknown = |_| {
            Error::Type(format!(
                "'{name:.32}' is no format; use raw, spki, pkcs8 or jwk"
            ))
        };
        Self::deserialize(json!(name)).map_err(unknown)
    }
}

/// A key in one of the formats.
pub(super) enum Encoded {
    Raw(Vec<u8>),
    Spki(Vec<u8>),
    Pkcs8(Vec<u8>),
    Jwk(Jwk),
}

impl Encoded {
    pub fn parse(format: Format, bytes: Vec<u8>) -> Result<Self> {
        Ok(match format {
            Format::Raw => Self::Raw(bytes),
            Format::Spki => Self::Spki(bytes),
            Format::Pkcs8 => Self::Pkcs8(bytes),
            Format::Jwk => {
                let text = str::from_utf8(&bytes)
                    .ok()
                    .filter(|text| text.len() <= MAX_BYTES);
                let jwk = text.and_then(|text| plain::object(text).ok());
                let why = "a JSON Web Key must be an object of at most 64 KiB";
                Self::Jwk(jwk.ok_or_else(|| Error::Data(why.into()))?)
            }
        })
    }

    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Raw(bytes) | Self::Spki(bytes) | Self::Pkcs8(bytes) => bytes,
            Self::Jwk(jwk) => Value::Object(jwk).to_string().into_bytes(),
        }
    }
}

/// The bytes of a secret of this many bits, if that is supported.
pub(super) fn secret_bytes(bits: u32) -> Result<usize> {
    let bytes =
        Some(bits as usize / 8).filter(|bytes| bits.is_multiple_of(8) && *bytes <= MAX_BYTES);
    let why = "the length must be a multiple of 8 bits, and at most 64 KiB";
    bytes.ok_or_else(|| Error::NotSupported(why.into()))
}

impl Key {
    pub fn hash(&self) -> Result<Hash> {
        self.hash.ok_or(()).map_err(Error::invalid_key)
    }

    pub fn curve(&self) -> Result<Curve> {
        self.curve.ok_or(()).map_err(Error::invalid_key)
    }

    fn has_format(&self, format: Format) -> bool {
        match format {
            Format::Raw => !self.name.is_rsa(),
            Format::Spki | Format::Pkcs8 => !self.name.is_symmetric(),
            Format::Jwk => !self.name.is_kdf(),
        }
    }

    fn check_format(&self, format: Format) -> Result<()> {
        let why =
            || Error::NotSupported(format!("a key for {} does not have this format", self.name));
        self.has_format(format).then_some(()).ok_or_else(why)
    }

    pub fn export(&self, format: Format) -> Result<Encoded> {
        if self.name.is_kdf() {
            return Err(Error::NotSupported(format!(
                "a key for {} cannot be exported",
                self.name
            )));
        }
        if !self.extractable {
            return Err(Error::InvalidAccess("the key is not extractable".into()));
        }
        self.check_format(format)?;
        Ok(match (format, self.kind, self.curve) {
            (Format::Jwk, ..) => Encoded::Jwk(jwk::export(self)?),
            (Format::Raw, Kind::Secret | Kind::Public, _) => Encoded::Raw(self.data.clone()),
            (Format::Spki, Kind::Public, Some(curve)) => Encoded::Spki(curve.to_spki(&self.data)?),
            (Format::Spki, Kind::Public, None) => Encoded::Spki(rsa::to_spki(self)?),
            (Format::Pkcs8, Kind::Private, Some(curve)) => {
                Encoded::Pkcs8(curve.to_pkcs8(&self.data)?)
            }
            (Format::Pkcs8, Kind::Private, None) => Encoded::Pkcs8(rsa::to_pkcs8(self)?),
            _ => {
                let why =
                    "export a public key as spki or raw, a private key as pkcs8, or either as jwk";
                return Err(Error::InvalidAccess(why.into()));
            }
        })
    }

    /// The key for the script, with its `algorithm` attribute.
    fn finish(self) -> Result<Value> {
        if self.usages.is_empty() && self.kind != Kind::Public {
            return Err(Error::Syntax(
                "a secret or private key needs a usage".into(),
            ));
        }
        let mut algorithm = json!({ "name": self.name.to_string() });
        if self.name.is_rsa() {
            let numbers = rsa::components(self.kind, &self.data)?;
            algorithm["modulusLength"] = rsa::bits(&numbers[0]).into();
            algorithm["publicExponent"] = STANDARD.encode(&numbers[1]).into();
        }
        if let Some(hash) = self.hash {
            algorithm["hash"] = json!({ "name": hash.name() });
        }
        if let Some(curve) = self.curve.filter(|curve| curve.is_nist()) {
            algorithm["namedCurve"] = curve.name().into();
        }
        if self.name.is_aes() || self.name == Name::Hmac {
            algorithm["length"] = (8 * self.data.len()).into();
        }
        Ok(json!({ "key": self, "algorithm": algorithm }))
    }
}

/// The arguments that describe a new key.
pub(super) struct KeyParams<'a> {
    algorithm: &'a Algorithm,
    /// It lacks its kind, its curve and its data.
    key: Key,
}

impl<'a> KeyParams<'a> {
    pub fn new(algorithm: &'a Algorithm, extractable: bool, usages: &[String]) -> Result<Self> {
        let usages = usages.iter().map(|name| Usage::named(name));
        let mut usages = usages.collect::<Result<Vec<_>>>()?;
        usages.sort_unstable();
        usages.dedup();
        let name = algorithm.any_name()?;
        let hash = (name == Name::Hmac || name.is_rsa()).then(|| algorithm.hash());
        let key = Key {
            name,
            kind: Kind::Secret,
            hash: hash.transpose()?,
            curve: None,
            extractable,
            usages,
            data: Vec::new(),
        };
        Ok(Self { algorithm, key })
    }

    fn curve(&self) -> Result<Option<Curve>> {
        Ok(match self.key.name {
            Name::Ecdsa | Name::Ecdh => {
                let known = [Curve::P256, Curve::P384].map(|curve| (curve, curve.name()));
                Some(algorithm::find(&known, self.algorithm.text("namedCurve")?)?)
            }
            Name::Ed25519 => Some(Curve::Ed25519),
            Name::X25519 => Some(Curve::X25519),
            _ => None,
        })
    }

    /// Requires that the usages fit the algorithm and this kind of key.
    fn check_usages(&self, kind: Kind) -> Result<()> {
        let allowed = self.key.name.usages().iter();
        let allowed = Vec::from_iter(allowed.filter(|usage| kind.allows(**usage)));
        match self.key.usages.iter().all(|usage| allowed.contains(&usage)) {
            true => Ok(()),
            false => Err(Error::Syntax(format!(
                "this key for {} can have only the usages {}",
                self.key.name,
                json!(allowed)
            ))),
        }
    }

    /// The bits of a new key for AES or HMAC.
    fn secret_length(&self) -> Result<u32> {
        let Some(hash) = self.key.hash else {
            let bits =
                Some(self.algorithm.integer("length")?).filter(|bits| AES_BITS.contains(bits));
            return bits
                .ok_or_else(|| Error::Operation("an AES key has 128, 192 or 256 bits".into()));
        };
        let block_bits = 8 * hash.hmac().digest_algorithm().block_len() as u32;
        Ok((self.algorithm.optional("length", Algorithm::integer)?).unwrap_or(block_bits))
    }

    /// The bits to derive for it; `None` for all that there are.
    pub fn derived_length(&self) -> Result<Option<u32>> {
        let name = self.key.name;
        if !name.is_symmetric() {
            return Err(Error::NotSupported(format!(
                "a key for {name} cannot be derived"
            )));
        }
        match (!name.is_kdf()).then(|| self.secret_length()).transpose()? {
            Some(0) => Err(Error::Type("the length of a key cannot be 0".into())),
            length => Ok(length),
        }
    }

    /// A secret key, or a pair.
    pub fn generate(mut self, random: &mut Random) -> Result<Value> {
        let name = self.key.name;
        if name.is_kdf() {
            return Err(Error::NotSupported(format!(
                "a key for {name} cannot be generated; import it"
            )));
        }
        self.check_usages(Kind::Secret)?;
        if name.is_symmetric() {
            self.key.data = match self.secret_length()? {
                0 => return Err(Error::Operation("the length of a key cannot be 0".into())),
                bits => random.bytes(secret_bytes(bits)?),
            };
            return self.key.finish();
        }
        self.key.curve = self.curve()?;
        let (private, public) = match self.key.curve {
            Some(curve) => curve.generate(random),
            None => {
                let bits = self.algorithm.integer("modulusLength")?;
                rsa::generate(bits, &self.algorithm.bytes("publicExponent")?, random)?
            }
        };
        let half = |kind: Kind, data| {
            let mut key = Key {
                kind,
                data,
                ..self.key.clone()
            };
            key.extractable |= kind == Kind::Public;
            key.usages.retain(|usage| kind.allows(*usage));
            key.finish()
        };
        Ok(
            json!({ "privateKey": half(Kind::Private, private)?, "publicKey": half(Kind::Public, public)? }),
        )
    }

    pub fn import(mut self, encoded: Encoded) -> Result<Value> {
        let (format, is_private) = match &encoded {
            Encoded::Raw(_) => (Format::Raw, false),
            Encoded::Spki(_) => (Format::Spki, false),
            Encoded::Pkcs8(_) => (Format::Pkcs8, true),
            Encoded::Jwk(jwk) => (Format::Jwk, jwk.contains_key("d")),
        };
        self.key.curve = self.curve()?;
        self.key.check_format(format)?;
        self.key.kind = match is_private {
            _ if self.key.name.is_symmetric() => Kind::Secret,
            true => Kind::Private,
            false => Kind::Public,
        };
        let warning = self.drop_other_half();
        self.check_usages(self.key.kind)?;
        self.key.data = match (&encoded, self.key.curve) {
            (Encoded::Jwk(jwk), _) => jwk::material(jwk, &self.key)?,
            (Encoded::Raw(raw), Some(curve)) => curve.parse_raw(raw)?,
            (Encoded::Raw(raw), None) => raw.clone(),
            (Encoded::Spki(der), Some(curve)) => curve.parse_spki(der)?,
            (Encoded::Spki(der), None) => rsa::parse_spki(der)?,
            (Encoded::Pkcs8(der), Some(curve)) => curve.parse_pkcs8(der)?,
            (Encoded::Pkcs8(der), None) => rsa::parse_pkcs8(der)?,
        };
        self.check_secret()?;
        if let Encoded::Jwk(jwk) = &encoded {
            jwk::check_restrictions(jwk, &self.key)?;
        }
        let mut imported = self.key.finish()?;
        imported["warning"] = warning.into();
        Ok(imported)
    }

    /// Release 0.2.0 imported half of a pair with the usages of both, which the standard refuses.
    /// Returns a warning about that.
    fn drop_other_half(&mut self) -> Option<String> {
        let Key {
            name, kind, usages, ..
        } = &mut self.key;
        let both = [Usage::Sign, Usage::Verify];
        (*kind != Kind::Secret && *usages == both && name.usages() == both).then(|| {
            usages.retain(|usage| kind.allows(*usage));
            format!("this key for {name} can have only the usages {}; other runtimes refuse to import it with more", json!(usages))
        })
    }

    fn check_secret(&self) -> Result<()> {
        let Key { name, data, .. } = &self.key;
        let bits = u32::try_from(8 * data.len()).unwrap_or(u32::MAX);
        if name.is_kdf() && self.key.extractable {
            return Err(Error::Syntax(format!(
                "a key for {name} cannot be extractable"
            )));
        }
        if name.is_aes() && !AES_BITS.contains(&bits) {
            return Err(Error::Data(format!(
                "the key has {bits} bits, but AES takes 128, 192 or 256"
            )));
        }
        if *name != Name::Hmac {
            return Ok(());
        }
        match (self.algorithm.optional("length", Algorithm::integer)?).unwrap_or(bits) {
            _ if bits == 0 => Err(Error::Data("the key is empty".into())),
            length if length == bits => Ok(()),
            length if length.div_ceil(8) == bits / 8 => secret_bytes(length).map(drop),
            length => Err(Error::Data(format!(
                "the key has {bits} bits, not {length}"
            ))),
        }
    }
}
