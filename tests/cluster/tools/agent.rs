//! An SSH agent for one key.

use quorate_client::{Ed25519Signer, Reference, Signer};
use quorate_types::layout::{Reader, Writer};
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// Serves the key in `file` at `socket`, and returns a file's text that refers to it there. To take the agent away,
/// rename the socket.
pub(crate) fn serve(file: &Path, socket: &Path) -> String {
    let key = Ed25519Signer::read_file(file, None).unwrap();
    let reference =
        Reference::new(socket.to_owned(), Reference::DEFAULT_MAX_BYTES, key.public_key()).unwrap();
    let agent = UnixListener::bind(socket).unwrap();
    std::thread::spawn(move || agent.incoming().flatten().for_each(|stream| drop(sign_once(&key, stream))));
    reference.to_string()
}

/// Answers one request for a signature, as an SSH agent does.
fn sign_once(key: &Ed25519Signer, mut stream: UnixStream) -> std::io::Result<()> {
    const SIGNATURE: u8 = 14;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut request = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut request)?;
    let mut fields = Reader::new(&request[1..]);
    let (_key, message) = (fields.long().unwrap(), fields.long().unwrap());
    let signature = Writer::untagged().long(b"ssh-ed25519").long(&key.sign(message).0).finish();
    let answer = Writer::untagged().u8(SIGNATURE).long(&signature).finish();
    stream.write_all(&Writer::untagged().long(&answer).finish())
}
