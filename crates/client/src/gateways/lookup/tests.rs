use super::*;
use std::future::{pending, poll_fn};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

async fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn finds(address: SocketAddr) -> Lookup {
    async move { Ok(vec![address]) }.boxed()
}

/// Connects while the lookup is under way. The sender ends the lookup.
async fn guess(last: &LastLookup) -> (Dialed, oneshot::Sender<SocketAddr>) {
    let (sender, found) = oneshot::channel();
    let lookup = async { Ok(vec![found.await.map_err(io::Error::other)?]) };
    (last.connect(lookup.boxed(), drop).await.unwrap(), sender)
}

async fn read(dialed: &mut Dialed) -> io::Result<()> {
    poll_fn(|context| Pin::new(&mut *dialed).poll_read(context, &mut ReadBuf::new(&mut [0]))).await
}

/// Sends one byte from `listener` to `dialed`. Returns the listener's end of the connection.
async fn answer(listener: &TcpListener, dialed: &mut Dialed) -> TcpStream {
    let (mut accepted, _) = listener.accept().await.unwrap();
    poll_fn(|context| Pin::new(&mut accepted).poll_write(context, &[1])).await.unwrap();
    read(dialed).await.unwrap();
    accepted
}

async fn waits_for_the_lookup(last: &LastLookup) -> bool {
    timeout(NEXT_ADDRESS_AFTER * 2, last.connect(pending().boxed(), drop)).await.is_err()
}

#[tokio::test]
async fn only_an_address_that_has_answered_stands_in_for_a_slow_lookup() {
    let ((listener, address), last) = (listener().await, LastLookup::default());
    assert!(waits_for_the_lookup(&last).await);
    answer(&listener, &mut last.connect(finds(address), drop).await.unwrap()).await;
    let (mut guessed, _lookup) = guess(&last).await;
    assert_eq!(guessed.address, address);
    drop(listener.accept().await.unwrap());
    read(&mut guessed).await.unwrap();
    drop(guessed);
    assert!(waits_for_the_lookup(&last).await);
}

#[tokio::test]
async fn a_slow_lookup_renews_the_address_and_ends_the_connection_to_the_old_one() {
    let ((old, old_address), (new, new_address)) = (listener().await, listener().await);
    let last = LastLookup::default();
    answer(&old, &mut last.connect(finds(old_address), drop).await.unwrap()).await;
    let (mut guessed, lookup) = guess(&last).await;
    let _open = answer(&old, &mut guessed).await;
    lookup.send(new_address).unwrap();
    assert!(read(&mut guessed).await.unwrap_err().to_string().contains("no longer leads"));

    // A name server that takes turns among its addresses does not end every connection.
    let (mut next, lookup) = guess(&last).await;
    assert_eq!(next.address, new_address);
    lookup.send(old_address).unwrap();
    while lock(&last.0).addresses != [old_address] {
        tokio::task::yield_now().await;
    }
    answer(&new, &mut next).await;
}
