//! Byzantine behaviour 47: a client submits hundreds of valid transactions and never reads the
//! answers.

use crate::client::Place;
use crate::http2;
use crate::report::Report;
use prost::Message;
use quorate_api::{transaction_to, v1};
use quorate_simulator::Random;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};

/// The receive buffer of a connection, in bytes.
const RECEIVE_BUFFER: u32 = 4_096;
/// The number of calls on one connection.
const CALLS: u32 = 200;
/// The time that a connection stays open after its last call.
const OPEN_AFTER_LAST_CALL: Duration = Duration::from_secs(2);
/// The write timeout. A gateway may stop reading from a client that never reads its answers.
/// Without a timeout, this client's writes would then block.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Submits transactions on successive connections until the process ends. Each connection uses its
/// own session.
pub(crate) async fn submit(place: Place, endpoint: String, mut random: Random, report: Arc<Report>) {
    loop {
        let session = random.any();
        let _ = calls(&place, &endpoint, session, &report).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn connect(endpoint: &str) -> std::io::Result<TcpStream> {
    let address = tokio::net::lookup_host(endpoint).await?.next().ok_or(std::io::ErrorKind::NotFound)?;
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_recv_buffer_size(RECEIVE_BUFFER)?;
    socket.connect(address).await
}

async fn calls(place: &Place, endpoint: &str, session: u64, report: &Report) -> std::io::Result<()> {
    let mut stream = connect(endpoint).await?;
    stream.write_all(&http2::connection_preface()).await?;
    for number in 0..CALLS {
        let tx = Some(transaction_to(&place.transaction(session, u64::from(number), 8)));
        let request = v1::SubmitAndWaitRequest { tx, wait_ms: 60_000 };
        let call = http2::call("/quorate.v1.Ledger/SubmitAndWait", number, &request.encode_to_vec());
        match tokio::time::timeout(WRITE_TIMEOUT, stream.write_all(&call)).await {
            Ok(written) => written?,
            Err(_) => break,
        }
        report.lied(47);
    }
    tokio::time::sleep(OPEN_AFTER_LAST_CALL).await;
    Ok(())
}
