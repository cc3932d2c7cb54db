use super::*;
use std::future::pending;

#[tokio::test]
async fn a_restart_waits_for_slow_threads_through_any_number_of_warnings() {
    let interval = Duration::from_millis(1);
    let slow = async {
        tokio::time::sleep(50 * interval).await;
        "the stores"
    };
    assert_eq!(wait_for_threads(slow, pending(), interval).await, Ok("the stores"));
}

#[tokio::test]
async fn an_operator_can_stop_a_node_whose_disk_hangs() {
    let interval = Duration::from_millis(1);
    let stop = tokio::time::sleep(5 * interval);
    assert_eq!(wait_for_threads(pending::<()>(), stop, interval).await, Err(Stopped));
}
