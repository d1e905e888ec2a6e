//! AES in the modes GCM, CBC, CTR (NIST SP 800-38) and key wrap (RFC 3394).

use aes_gcm::{
    AeadInOut, AesGcm, KeyInit,
    aead::consts::{U12, U16, U32},
    aes::{Aes128, Aes192, Aes256, Block, cipher::BlockCipherEncrypt},
};
use aes_kw::{AesKw, IV_LEN};
use cbc::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit, block_padding::Pkcs7};
use subtle::ConstantTimeEq;

use super::{
    algorithm::{Algorithm, Name},
    error::{Error, Result},
    key::Key,
};

const BLOCK: usize = 16;
const TAG_BITS: [u32; 7] = [32, 64, 96, 104, 112, 120, 128];
/// The shortest key that RFC 3394 wraps. The library would accept less.
const MIN_WRAPPED_BYTES: usize = 16;

/// Evaluates `$body` with `$cipher` as the type of AES for a key.
macro_rules! with_aes {
    ($key:expr, $cipher:ident => $body:expr) => {
        match $key.len() {
            16 => {
                type $cipher = Aes128;
                $body
            }
            24 => {
                type $cipher = Aes192;
                $body
            }
            _ => {
                type $cipher = Aes256;
                $body
            }
        }
    };
}

/// Encrypts one block, as a big-endian number.
type Permutation = Box<dyn Fn(u128) -> u128>;

fn permutation(key: &Key) -> Result<Permutation> {
    with_aes!(key.data, Cipher => {
        let cipher = Cipher::new_from_slice(&key.data).map_err(Error::invalid_key)?;
        Ok(Box::new(move |number: u128| {
            let mut block = Block::from(number.to_be_bytes());
            cipher.encrypt_block(&mut block);
            u128::from_be_bytes(block.into())
        }))
    })
}

/// It is the same for every cause, so that it tells an attacker as little as possible.
fn undecryptable() -> Error {
    Error::Operation(
        "cannot decrypt: the key or a parameter is wrong, or the data has changed".into(),
    )
}

/// A member that is one block.
fn block(algorithm: &Algorithm, name: &str) -> Result<[u8; BLOCK]> {
    let bytes = algorithm.bytes(name)?.try_into();
    bytes.map_err(|_| Error::Operation(format!("'{name}' must have 16 bytes")))
}

fn cbc_mode<Mode: KeyIvInit>(algorithm: &Algorithm, key: &Key) -> Result<Mode> {
    Mode::new_from_slices(&key.data, &block(algorithm, "iv")?).map_err(Error::invalid_key)
}

pub(super) fn encrypt(algorithm: &Algorithm, key: &Key, mut data: Vec<u8>) -> Result<Vec<u8>> {
    match key.name {
        Name::AesGcm => {
            let tag = Gcm::new(algorithm, key)?.seal(&mut data)?;
            data.extend(tag);
        }
        Name::AesCbc => with_aes!(key.data, Cipher => {
            let mode = cbc_mode::<cbc::Encryptor<Cipher>>(algorithm, key)?;
            let length = data.len();
            data.resize((length + 1).next_multiple_of(BLOCK), 0);
            mode.encrypt_padded::<Pkcs7>(&mut data, length)
                .map_err(|_| Error::Operation("the data is too long".into()))?;
        }),
        Name::AesCtr => apply_counter(algorithm, key, &mut data)?,
        _ => return wrap(key, &data),
    }
    Ok(data)
}

pub(super) fn decrypt(algorithm: &Algorithm, key: &Key, mut data: Vec<u8>) -> Result<Vec<u8>> {
    match key.name {
        Name::AesGcm => Gcm::new(algorithm, key)?.open(&mut data)?,
        Name::AesCbc => with_aes!(key.data, Cipher => {
            let mode = cbc_mode::<cbc::Decryptor<Cipher>>(algorithm, key)?;
            let plain = mode.decrypt_padded::<Pkcs7>(&mut data);
            let length = plain.map_err(|_| undecryptable())?.len();
            data.truncate(length);
        }),
        Name::AesCtr => apply_counter(algorithm, key, &mut data)?,
        _ => return unwrap(key, &data),
    }
    Ok(data)
}

struct Gcm<'a> {
    key: &'a [u8],
    iv: Vec<u8>,
    additional: Vec<u8>,
    tag_bytes: usize,
}

impl<'a> Gcm<'a> {
    fn new(algorithm: &Algorithm, key: &'a Key) -> Result<Self> {
        let additional = algorithm.optional("additionalData", Algorithm::bytes)?;
        let tag_bits = (algorithm.optional("tagLength", Algorithm::integer)?).unwrap_or(128);
        if !TAG_BITS.contains(&tag_bits) {
            return Err(Error::Operation(format!(
                "tagLength must be one of {TAG_BITS:?}"
            )));
        }
        Ok(Self {
            key: &key.data,
            iv: algorithm.bytes("iv")?,
            additional: additional.unwrap_or_default(),
            tag_bytes: tag_bits as usize / 8,
        })
    }

    /// Encrypts in place, and returns the tag.
    fn seal(&self, data: &mut [u8]) -> Result<Vec<u8>> {
        with_aes!(self.key, Cipher => match self.iv.len() {
            12 => self.seal_with::<AesGcm<Cipher, U12>>(data),
            16 => self.seal_with::<AesGcm<Cipher, U16>>(data),
            32 => self.seal_with::<AesGcm<Cipher, U32>>(data),
            0 => Err(Error::Operation("the iv is empty; use 12 random bytes".into())),
            bytes => Err(Error::NotSupported(format!("the iv has {bytes} bytes; use 12, 16 or 32"))),
        })
    }

    fn seal_with<A: KeyInit + AeadInOut>(&self, data: &mut [u8]) -> Result<Vec<u8>> {
        let cipher = A::new_from_slice(self.key).map_err(Error::invalid_key)?;
        let iv = self.iv.as_slice().try_into().map_err(Error::invalid_key)?;
        let tag = cipher.encrypt_inout_detached(iv, &self.additional, data.into());
        let tag = tag.map_err(|_| Error::Operation("the data is too long".into()))?;
        Ok(tag[..self.tag_bytes].to_vec())
    }

    /// The library cannot check a short tag. But the same key stream decrypts, and sealing the
    /// plaintext again gives the tag that the data must have.
    fn open(&self, data: &mut Vec<u8>) -> Result<()> {
        let length = data.len().checked_sub(self.tag_bytes);
        let tag = data.split_off(length.ok_or_else(undecryptable)?);
        self.seal(data)?;
        let expected = self.seal(&mut data.clone())?;
        bool::from(expected.ct_eq(&tag))
            .then_some(())
            .ok_or_else(undecryptable)
    }
}

/// Only the last `length` bits of the counter block count, and they wrap around.
fn apply_counter(algorithm: &Algorithm, key: &Key, data: &mut [u8]) -> Result<()> {
    let first = u128::from_be_bytes(block(algorithm, "counter")?);
    let bits = algorithm.integer("length")?;
    if !(1..=128).contains(&bits) {
        return Err(Error::Operation(
            "the counter's length must be from 1 to 128".into(),
        ));
    }
    let mask = u128::MAX >> (128 - bits);
    let encrypt = permutation(key)?;
    if data.len().saturating_sub(1) as u128 / BLOCK as u128 > mask {
        return Err(Error::Operation(
            "the counter would repeat; raise its length".into(),
        ));
    }
    for (number, bytes) in (0..).zip(data.chunks_mut(BLOCK)) {
        let stream = encrypt((first & !mask) | (first.wrapping_add(number) & mask));
        for (byte, stream) in bytes.iter_mut().zip(stream.to_be_bytes()) {
            *byte ^= stream;
        }
    }
    Ok(())
}

fn wrap(key: &Key, data: &[u8]) -> Result<Vec<u8>> {
    let uneven = || Error::Operation("AES-KW wraps a multiple of 8 bytes, and at least 16".into());
    if data.len() < MIN_WRAPPED_BYTES {
        return Err(uneven());
    }
    let mut wrapped = vec![0; data.len() + IV_LEN];
    with_aes!(key.data, Cipher => {
        let cipher = AesKw::<Cipher>::new_from_slice(&key.data).map_err(Error::invalid_key)?;
        cipher.wrap_key(data, &mut wrapped).map_err(|_| uneven())?;
    });
    Ok(wrapped)
}

fn unwrap(key: &Key, data: &[u8]) -> Result<Vec<u8>> {
    if data.len() < MIN_WRAPPED_BYTES + IV_LEN {
        return Err(undecryptable());
    }
    let mut unwrapped = vec![0; data.len() - IV_LEN];
    with_aes!(key.data, Cipher => {
        let cipher = AesKw::<Cipher>::new_from_slice(&key.data).map_err(Error::invalid_key)?;
        cipher.unwrap_key(data, &mut unwrapped).map_err(|_| undecryptable())?;
    });
    Ok(unwrapped)
}
