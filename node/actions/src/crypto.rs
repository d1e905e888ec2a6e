//! The methods of `crypto.subtle`, with the checks and errors of the Web Cryptography API. They are
//! stateless: each operation comes with its keys.

mod aes;
mod algorithm;
mod curve;
mod derive;
mod ecdsa;
mod error;
mod jwk;
mod key;
mod random;
mod rsa;

use aws_lc_rs::{hmac, signature};
use base64::{Engine, engine::general_purpose::STANDARD};
use flower_engine::Deadline;
use serde::Deserialize;
use serde_json::{Value, json};

use self::{
    algorithm::{Algorithm, Hash, Name, Usage},
    error::{Error, Result},
    key::{Encoded, Format, Key, KeyParams},
    random::Random,
};
use crate::wire::HostResult;

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Method {
    Encrypt,
    Decrypt,
    Sign,
    Verify,
    #[default]
    Digest,
    GenerateKey,
    DeriveKey,
    DeriveBits,
    ImportKey,
    ExportKey,
    WrapKey,
    UnwrapKey,
}

/// A call, with the arguments that its method has.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Operation {
    method: Method,
    algorithm: Algorithm,
    key: Option<Box<Key>>,
    /// The key to export or wrap.
    subject: Option<Box<Key>>,
    /// The algorithm of the key to import, derive or unwrap.
    key_algorithm: Algorithm,
    format: String,
    /// Base64, like `signature`, or the JSON of a JSON Web Key to import.
    data: String,
    signature: String,
    length: Option<u32>,
    extractable: bool,
    usages: Vec<String>,
}

fn decode(base64: &str) -> Result<Vec<u8>> {
    (STANDARD.decode(base64)).map_err(|_| Error::Type("expected bytes".into()))
}

fn encode(bytes: impl AsRef<[u8]>) -> Value {
    STANDARD.encode(bytes).into()
}

fn present(key: Option<&Key>) -> Result<&Key> {
    key.ok_or_else(|| Error::Type("expected a CryptoKey".into()))
}

impl Operation {
    /// All randomness comes from `seed`. Generating a key and PBKDF2 end at the deadline.
    pub fn run(&self, seed: [u8; 32], deadline: &Deadline) -> HostResult {
        let result = self.perform(&mut Random::new(seed, deadline), deadline);
        result.map_err(Error::into_exception)
    }

    fn perform(&self, random: &mut Random, deadline: &Deadline) -> Result<Value> {
        let data = || decode(&self.data);
        Ok(match self.method {
            Method::Digest => {
                let hash = Hash::named(self.algorithm.text("name")?)?;
                encode(hash.digest(&data()?))
            }
            Method::Encrypt => encode(self.encrypt(Usage::Encrypt, data()?)?),
            Method::Decrypt => encode(self.decrypt(Usage::Decrypt)?),
            Method::Sign => encode(self.sign(&data()?, random)?),
            Method::Verify => self.verify(&data()?, &decode(&self.signature)?)?.into(),
            Method::GenerateKey => self.wanted(&self.algorithm)?.generate(random)?,
            Method::DeriveBits => encode(self.derive(Usage::DeriveBits, self.length, deadline)?),
            Method::DeriveKey => {
                self.algorithm.name(Usage::DeriveKey)?;
                let wanted = self.wanted(&self.key_algorithm)?;
                let bits = self.derive(Usage::DeriveKey, wanted.derived_length()?, deadline)?;
                wanted.import(Encoded::Raw(bits))?
            }
            Method::ImportKey => {
                let format = Format::named(&self.format)?;
                let bytes = match format {
                    Format::Jwk => self.data.clone().into_bytes(),
                    _ => data()?,
                };
                let wanted = self.wanted(&self.key_algorithm)?;
                wanted.import(Encoded::parse(format, bytes)?)?
            }
            Method::ExportKey => match self.export()? {
                Encoded::Jwk(jwk) => json!(jwk),
                binary => encode(binary.into_bytes()),
            },
            Method::WrapKey => encode(self.wrap()?),
            Method::UnwrapKey => {
                let format = Format::named(&self.format)?;
                let wanted = self.wanted(&self.key_algorithm)?;
                wanted.import(Encoded::parse(format, self.decrypt(Usage::UnwrapKey)?)?)?
            }
        })
    }

    fn wanted<'a>(&self, algorithm: &'a Algorithm) -> Result<KeyParams<'a>> {
        KeyParams::new(algorithm, self.extractable, &self.usages)
    }

    /// The key, if it has the algorithm and the usage.
    fn key_for(&self, usage: Usage) -> Result<&Key> {
        let (name, key) = (self.algorithm.name(usage)?, present(self.key.as_deref())?);
        self.algorithm.check_members(name)?;
        if key.name != name || !key.usages.contains(&usage) {
            return Err(Error::InvalidAccess(format!(
                "the key is for {} with the usages {}, but this needs {name} and {}",
                key.name,
                json!(key.usages),
                json!(usage)
            )));
        }
        Ok(key)
    }

    fn encrypt(&self, usage: Usage, data: Vec<u8>) -> Result<Vec<u8>> {
        aes::encrypt(&self.algorithm, self.key_for(usage)?, data)
    }

    fn decrypt(&self, usage: Usage) -> Result<Vec<u8>> {
        aes::decrypt(&self.algorithm, self.key_for(usage)?, decode(&self.data)?)
    }

    fn derive(&self, usage: Usage, length: Option<u32>, deadline: &Deadline) -> Result<Vec<u8>> {
        derive::bits(&self.algorithm, self.key_for(usage)?, length, deadline)
    }

    fn export(&self) -> Result<Encoded> {
        present(self.subject.as_deref())?.export(Format::named(&self.format)?)
    }

    fn wrap(&self) -> Result<Vec<u8>> {
        let name = self.key_for(Usage::WrapKey)?.name;
        let exported = self.export()?;
        let is_padded = name == Name::AesKw && matches!(exported, Encoded::Jwk(_));
        let mut bytes = exported.into_bytes();
        if is_padded {
            bytes.resize(bytes.len().next_multiple_of(8), b' ');
        }
        self.encrypt(Usage::WrapKey, bytes)
    }

    fn sign(&self, data: &[u8], random: &mut Random) -> Result<Vec<u8>> {
        let key = self.key_for(Usage::Sign)?;
        match key.name {
            Name::Hmac => Ok(hmac::sign(&hmac_key(key)?, data).as_ref().to_vec()),
            Name::Ecdsa => ecdsa::sign(key, self.algorithm.hash()?, data),
            Name::Ed25519 => {
                let pair = signature::Ed25519KeyPair::from_seed_unchecked(&key.data);
                Ok(pair
                    .map_err(Error::invalid_key)?
                    .sign(data)
                    .as_ref()
                    .to_vec())
            }
            Name::RsaPss => rsa::sign_pss(key, self.algorithm.integer("saltLength")?, data, random),
            _ => rsa::sign_pkcs1(key, data),
        }
    }

    fn verify(&self, data: &[u8], signed: &[u8]) -> Result<bool> {
        let key = self.key_for(Usage::Verify)?;
        match key.name {
            Name::Hmac => Ok(hmac::verify(&hmac_key(key)?, data, signed).is_ok()),
            Name::Ecdsa => ecdsa::verify(key, self.algorithm.hash()?, data, signed),
            Name::Ed25519 => {
                let public = signature::UnparsedPublicKey::new(&signature::ED25519, &key.data);
                Ok(public.verify(data, signed).is_ok())
            }
            Name::RsaPss => {
                rsa::verify_pss(key, self.algorithm.integer("saltLength")?, data, signed)
            }
            _ => rsa::verify_pkcs1(key, data, signed),
        }
    }
}

fn hmac_key(key: &Key) -> Result<hmac::Key> {
    Ok(hmac::Key::new(key.hash()?.hmac(), &key.data))
}
