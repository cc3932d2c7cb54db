use super::*;
use futures_util::stream;

/// Simulates a streaming response that ends because the access token expires. Returns the HTTP
/// trailers of the response.
async fn trailers(is_grpc: bool) -> Option<HeaderMap> {
    let endless = Body::from_stream(stream::pending::<Result<&[u8], std::io::Error>>());
    let body = end_after(endless, std::future::ready("the access token has expired"), is_grpc);
    body.collect().await.unwrap().trailers().cloned()
}

#[tokio::test]
async fn a_stream_of_grpc_says_that_its_token_has_expired() {
    let trailers = trailers(true).await.expect("a status");
    assert_eq!(trailers["grpc-status"], "16", "UNAUTHENTICATED");
    let why = trailers["grpc-message"].to_str().unwrap();
    assert!(why.contains("expired"), "{why}");
}

#[tokio::test]
async fn events_end_without_trailers() {
    assert_eq!(trailers(false).await, None);
}

#[tokio::test]
async fn a_stream_that_ends_by_itself_keeps_its_own_end() {
    let body = Body::from_stream(stream::iter([Ok::<_, std::io::Error>("all")]));
    let body = end_after(body, std::future::pending(), true).collect().await.unwrap();
    assert_eq!(body.trailers(), None);
    assert_eq!(body.to_bytes(), "all");
}
