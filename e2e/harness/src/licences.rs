//! The licence texts that are distributed with the binaries.

use std::path::Path;

use anyhow::{Context, Result};

use crate::paths::root;
use crate::run::run;

/// The Debian packages of the images' shared libraries and CA certificates.
pub const SYSTEM_PACKAGES: [&str; 3] = ["ca-certificates", "libc6", "libgcc-s1"];

/// The licences that those packages' copyright files refer to.
const COMMON_LICENCES: [&str; 3] = ["GPL-2", "GPL-3", "LGPL-2.1"];

/// Files by their paths.
pub type Files = Vec<(String, Vec<u8>)>;

/// Flower's licence, and the texts of the third-party code in these Cargo packages.
pub async fn of_packages(packages: &[&str]) -> Result<Files> {
    let own = std::fs::read(root().join("LICENSE"))?;
    let others = run(root().join("e2e/suites/packaging/licences"), packages).await?;
    Ok(vec![
        ("LICENSE".to_owned(), own),
        ("THIRD-PARTY-LICENSES.txt".to_owned(), others.into_bytes()),
    ])
}

/// The licence files of the image of this Cargo package.
pub async fn of_image(package: &str) -> Result<Files> {
    let mut files = of_packages(&[package]).await?;
    for (path, _) in &mut files {
        *path = format!("/usr/share/doc/flower/{path}");
    }
    // Other distributions keep these files elsewhere.
    if Path::new("/etc/debian_version").exists() {
        let copyrights = SYSTEM_PACKAGES.map(|name| format!("/usr/share/doc/{name}/copyright"));
        let texts = COMMON_LICENCES.map(|name| format!("/usr/share/common-licenses/{name}"));
        for path in copyrights.into_iter().chain(texts) {
            let content = std::fs::read(&path).with_context(|| format!("cannot read {path}"))?;
            files.push((path, content));
        }
    } else {
        crate::progress::note(
            "this host is not Debian-like, so the images lack the licences of its libraries",
        );
    }
    Ok(files)
}
