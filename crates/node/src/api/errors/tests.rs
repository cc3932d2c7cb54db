use super::*;

#[test]
fn an_error_of_the_library_gains_details_and_keeps_its_code() {
    let response = detailed(Status::internal("é".repeat(9_000)).into_http());
    let status = Status::from_header_map(response.headers()).unwrap();
    assert_eq!((status.code(), Cause::of(&status)), (Code::Internal, Some(Reason::BadRequest.into())));
}
