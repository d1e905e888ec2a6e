//! Builds container images without a daemon, in the `docker save` format that docker, kind and ctr
//! load. The archives are reproducible.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::flavor::Flavor;
use crate::paths::write_atomically;
use crate::progress::step;
use crate::run::run;

/// The images' user and group, which match no host account.
const USER: &str = "65532:65532";

/// The public CAs, for backup stores behind HTTPS.
const ROOT_CAS: &str = "/etc/ssl/certs/ca-certificates.crt";

/// An image of one binary.
pub struct Image {
    /// The name of the image and of its binary.
    pub name: &'static str,
    /// The Cargo package of its binary.
    package: &'static str,
    title: &'static str,
    description: &'static str,
}

/// The images of a release.
pub const IMAGES: [Image; 2] = [
    Image {
        name: "flower",
        package: "flower-node",
        title: "Flower",
        description: "A replicated application database",
    },
    Image {
        name: "flower-operator",
        package: "flower-operator",
        title: "Flower operator",
        description: "Runs Flower clusters on Kubernetes",
    },
];

/// Builds the binaries and packs both images; returns their archives.
pub async fn build_all(flavor: Flavor) -> Result<Vec<PathBuf>> {
    ensure!(
        cfg!(target_os = "linux"),
        "images are packed from this host's binaries, which needs Linux; use the Dockerfile instead"
    );
    let binaries = flavor.compile().await?;
    let mut archives = Vec::new();
    for image in IMAGES {
        let (tag, archive) = (flavor.image(image.name), flavor.archive(image.name));
        step(
            &format!("image {tag}"),
            image.pack(&binaries, &tag, &archive),
        )
        .await?;
        archives.push(archive);
    }
    Ok(archives)
}

/// This host's architecture by its OCI name.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The contents of a binary without its symbols.
pub async fn stripped(binary: &Path) -> Result<Vec<u8>> {
    let work = tempfile::tempdir()?;
    let copy = work.path().join("stripped");
    run("strip", &[Path::new("-s"), Path::new("-o"), &copy, binary]).await?;
    Ok(std::fs::read(copy)?)
}

impl Image {
    /// Writes the image's archive, with its binary from the folder `binaries`.
    pub async fn pack(&self, binaries: &Path, tag: &str, archive: &Path) -> Result<()> {
        let binary = &binaries.join(self.name);
        let mut base = Layer::default();
        base.text(
            "etc/passwd",
            &format!(
                "root:x:0:0::/:/none\nflower:x:{}:{}::/:/none\n",
                65532, 65532
            ),
        );
        base.text("etc/group", "root:x:0:\nflower:x:65532:\n");
        base.text("etc/nsswitch.conf", "hosts: files dns\n");
        let roots = std::fs::read(ROOT_CAS)
            .with_context(|| format!("cannot read {ROOT_CAS}; install ca-certificates"))?;
        base.file(ROOT_CAS, roots, 0o644);
        base.folder("tmp", 0o1777);
        for library in libraries(&run("ldd", &[binary]).await?)? {
            let content = std::fs::read(&library).with_context(|| {
                format!(
                    "cannot read {}; install the system's package of it",
                    library.display()
                )
            })?;
            base.file(&library.to_string_lossy(), content, 0o755);
        }
        let mut own = Layer::default();
        let entry = format!("/usr/bin/{}", self.name);
        own.file(&entry, stripped(binary).await?, 0o755);
        // Only releases are distributed.
        if tag == Flavor::Release.image(self.name) {
            for (path, content) in crate::licences::of_image(self.package).await? {
                own.file(&path, content, 0o644);
            }
        }

        let labels = json!({
            "org.opencontainers.image.title": self.title,
            "org.opencontainers.image.description": self.description,
            "org.opencontainers.image.version": crate::version::VERSION,
            "org.opencontainers.image.licenses": env!("CARGO_PKG_LICENSE"),
            "org.opencontainers.image.vendor": "Flower",
        });
        let config = json!({
            "User": USER,
            "Entrypoint": [entry],
            "WorkingDir": "/",
            "Env": ["PATH=/usr/bin"],
            "Labels": labels,
        });
        write_archive(archive, tag, &config, &[base, own])
    }
}

/// The pod sandbox image, which has one static program.
pub fn pause(program: &Path, tag: &str, archive: &Path) -> Result<()> {
    let mut layer = Layer::default();
    layer.file("/pause", std::fs::read(program)?, 0o755);
    write_archive(
        archive,
        tag,
        &json!({"Entrypoint": ["/pause"], "User": USER}),
        &[layer],
    )
}

/// The shared libraries of a program, with its loader, from the output of `ldd`.
///
/// An image has no `ld.so.cache`, so its loader misses a library in another folder, such as that of
/// a compiler in `/opt`. This takes the one beside the C library, which the licence files describe.
fn libraries(listed: &str) -> Result<Vec<PathBuf>> {
    let mut named = Vec::new();
    let mut files = Vec::new();
    for line in listed.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [name, "=>", path, ..] if !name.starts_with('/') => named.push((name, Path::new(path))),
            [loader, ..] if loader.starts_with('/') => files.push(PathBuf::from(loader)),
            _ => {}
        }
    }
    let system = named
        .iter()
        .find_map(|(name, path)| path.parent().filter(|_| name.starts_with("libc.so")))
        .context("ldd lists no C library; use the Dockerfile instead")?;
    files.extend(named.iter().map(|(name, _)| system.join(name)));
    Ok(files)
}

/// The files of one layer, sorted by name.
#[derive(Default)]
struct Layer {
    entries: BTreeMap<String, (tar::EntryType, u32, Vec<u8>)>,
}

impl Layer {
    fn file(&mut self, path: &str, content: Vec<u8>, mode: u32) {
        let path = path.trim_start_matches('/');
        for (end, _) in path.match_indices('/') {
            self.entries.entry(path[..end].to_owned()).or_insert((
                tar::EntryType::Directory,
                0o755,
                Vec::new(),
            ));
        }
        self.entries
            .insert(path.to_owned(), (tar::EntryType::Regular, mode, content));
    }

    fn text(&mut self, path: &str, content: &str) {
        self.file(path, content.as_bytes().to_vec(), 0o644);
    }

    fn folder(&mut self, path: &str, mode: u32) {
        self.entries.insert(
            path.to_owned(),
            (tar::EntryType::Directory, mode, Vec::new()),
        );
    }

    /// The layer as a tar archive.
    fn pack(&self) -> Result<Vec<u8>> {
        let mut archive = tar::Builder::new(Vec::new());
        for (path, (kind, mode, content)) in &self.entries {
            append(&mut archive, path, *kind, *mode, content)?;
        }
        Ok(archive.into_inner()?)
    }
}

/// Adds an entry with fixed metadata, independent of the time and the machine.
pub fn append(
    to: &mut tar::Builder<impl std::io::Write>,
    path: &str,
    kind: tar::EntryType,
    mode: u32,
    content: &[u8],
) -> Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(content.len() as u64);
    Ok(to.append_data(&mut header, path, content)?)
}

/// Writes a docker archive: layers, configuration, manifest.
fn write_archive(
    archive: &Path,
    tag: &str,
    config: &serde_json::Value,
    layers: &[Layer],
) -> Result<()> {
    let mut out = tar::Builder::new(Vec::new());
    let mut names = Vec::new();
    let mut digests = Vec::new();
    for layer in layers {
        let packed = layer.pack()?;
        let digest = crate::hex(&Sha256::digest(&packed));
        let name = format!("{digest}.tar");
        append(&mut out, &name, tar::EntryType::Regular, 0o644, &packed)?;
        names.push(name);
        digests.push(format!("sha256:{digest}"));
    }
    let image = json!({
        "architecture": architecture(),
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": digests},
        "history": layers.iter().map(|_| json!({"created": "1970-01-01T00:00:00Z"})).collect::<Vec<_>>(),
    })
    .to_string();
    let config_name = format!("{}.json", crate::hex(&Sha256::digest(&image)));
    append(
        &mut out,
        &config_name,
        tar::EntryType::Regular,
        0o644,
        image.as_bytes(),
    )?;
    let manifest = json!([{"Config": config_name, "RepoTags": [tag], "Layers": names}]).to_string();
    append(
        &mut out,
        "manifest.json",
        tar::EntryType::Regular,
        0o644,
        manifest.as_bytes(),
    )?;
    let bytes = out.into_inner()?;
    if std::fs::read(archive).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    if let Some(parent) = archive.parent() {
        std::fs::create_dir_all(parent)?;
    }
    write_atomically(archive, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_come_from_the_folder_that_the_loader_searches() {
        let listed = "\tlinux-vdso.so.1 (0x01)
            libgcc_s.so.1 => /opt/gcc/lib/libgcc_s.so.1 (0x02)
            libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x03)
            /lib64/ld-linux-x86-64.so.2 (0x04)";
        let expected = [
            "/lib64/ld-linux-x86-64.so.2",
            "/lib/x86_64-linux-gnu/libgcc_s.so.1",
            "/lib/x86_64-linux-gnu/libc.so.6",
        ];
        assert_eq!(libraries(listed).unwrap(), expected.map(PathBuf::from));
    }
}
