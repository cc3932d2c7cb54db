use super::*;
use std::thread::{scope, yield_now};

const LONG: Duration = Duration::from_secs(20);

#[test]
fn items_arrive_in_order_and_the_channel_ends_with_its_last_sender() {
    let (sender, receiver) = unbounded();
    let other = sender.clone();
    for number in 0..5 {
        sender.send(number).unwrap();
    }
    assert_eq!(receiver.recv(), Some(0));
    assert_eq!(receiver.drain(2), [1, 2]);
    drop(sender);
    assert_eq!(receiver.drain(9), [3, 4]);
    assert_eq!(receiver.recv_timeout(Duration::from_millis(1)), Err(RecvTimeoutError::Timeout));
    other.send(5).unwrap();
    drop(other);
    assert_eq!(receiver.recv(), Some(5));
    assert_eq!(receiver.recv(), None);
    assert_eq!(receiver.recv_timeout(LONG), Err(RecvTimeoutError::Disconnected));
}

#[test]
fn a_sleeping_receiver_is_woken_by_an_item_and_by_the_end() {
    let (sender, receiver) = unbounded();
    scope(|scope| {
        let taker = scope.spawn(|| (receiver.recv_timeout(LONG), receiver.recv()));
        while !lock(&receiver.0.state).receiver_sleeps {
            yield_now();
        }
        sender.send(1).unwrap();
        while !lock(&receiver.0.state).receiver_sleeps {
            yield_now();
        }
        drop(sender);
        assert_eq!(taker.join().unwrap(), (Ok(1), None));
    });
}

#[test]
fn a_sender_waits_for_room_until_the_receiver_is_dropped() {
    let (sender, receiver) = bounded(1);
    sender.send(1).unwrap();
    assert_eq!(sender.try_send(2), Err(2));
    scope(|scope| {
        let giver = scope.spawn(|| (sender.send(3), sender.send(4)));
        let is_blocked = || {
            let state = lock(&receiver.0.state);
            state.items.len() == 1 && state.blocked_senders > 0
        };
        while !is_blocked() {
            yield_now();
        }
        assert_eq!(receiver.recv(), Some(1));
        while !is_blocked() {
            yield_now();
        }
        drop(receiver);
        assert_eq!(giver.join().unwrap(), (Ok(()), Err(4)));
    });
    assert_eq!(sender.try_send(5), Err(5));
}

#[test]
fn a_quiet_item_waits_for_the_next_one_unless_it_fills_the_channel() {
    for capacity in [2, 9] {
        let (sender, receiver) = bounded(capacity);
        let sleeps = || lock(&receiver.0.state).receiver_sleeps;
        scope(|scope| {
            let taker = scope.spawn(|| (receiver.recv(), receiver.recv()));
            while !sleeps() {
                yield_now();
            }
            sender.send_quietly(1).unwrap();
            assert!(sleeps() && lock(&receiver.0.state).items.len() == 1);
            if capacity == 2 { sender.send_quietly(2) } else { sender.send(2) }.unwrap();
            assert_eq!(taker.join().unwrap(), (Some(1), Some(2)));
        });
    }
}
