use super::*;
use quorate_client::sealed::{Draft, Name, ReaderKey};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::LedgerId;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, symlink};

#[test]
fn a_file_is_replaced_as_a_whole_and_keeps_its_links_and_mode() {
    let folder = tempfile::tempdir().unwrap();
    let [file, link, twin] = ["file", "link", "twin"].map(|name| folder.path().join(name));
    symlink("file", &link).unwrap();
    write(&link, "old").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let reader = File::open(&file).unwrap();
    write(&link, "new").unwrap();
    assert_eq!(io::read_to_string(reader).unwrap(), "old");
    assert_eq!(fs::read(&file).unwrap(), b"new");
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o640);
    fs::hard_link(&file, &twin).unwrap();
    write(&file, "both").unwrap();
    assert_eq!(fs::read(&twin).unwrap(), b"both");
    assert_eq!(folder.path().read_dir().unwrap().count(), 3, "a draft is left");
}

#[test]
fn pipes_and_open_files_are_written_in_place() {
    let name = |open: &dyn AsRawFd| PathBuf::from(format!("/dev/fd/{}", open.as_raw_fd()));
    let (reader, writer) = io::pipe().unwrap();
    write(&name(&writer), "proof").unwrap();
    drop(writer);
    assert_eq!(io::read_to_string(reader).unwrap(), "proof");
    let redirected = NamedTempFile::new().unwrap();
    write(&name(&redirected), "proof").unwrap();
    assert_eq!(redirected.as_file().metadata().unwrap().len(), 5);
}

#[test]
fn a_secret_is_private_and_overwrites_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("key.pem");
    create(&key, b"first", SECRET).unwrap();
    assert_eq!(create(&key, b"second", SECRET).unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_eq!(fs::read(&key).unwrap(), b"first");
    assert_eq!(key.metadata().unwrap().mode() & 0o777, SECRET);
    fs::write(&key, "-----BEGIN PRIVATE KEY-----").unwrap();
    assert_eq!(write(&key, "proof").unwrap_err().kind(), ErrorKind::AlreadyExists);
}

#[test]
fn a_box_is_spared_but_no_file_of_another_size() {
    let (author, readers) = (Ed25519Signer::generate(), [ReaderKey::generate().public()]);
    let value = Draft::new(LedgerId([1; 32]), &Name::key("k"), author.public_key(), b"v", &readers).unwrap();
    let (boxed, file) = (value.sign(&author, true).boxed.unwrap(), NamedTempFile::new().unwrap());
    for (cut, is_spared) in [(0, true), (1, false), (256, false)] {
        fs::write(file.path(), &boxed[..boxed.len() - cut]).unwrap();
        assert_eq!(irreplaceable(file.path()).is_some(), is_spared, "{cut}");
    }
}
