//! Decides which writes share a transaction.
//!
//! Most rejections are found before the write has changed a row, and do not disturb the others. After any other failure, the
//! whole transaction is rolled back and divided. Savepoints are not used, because MariaDB can crash when it rolls a
//! FULLTEXT index back to one.

use std::collections::VecDeque;

/// The most writes in one transaction.
const WRITES_MAX: usize = 100;
/// A transaction takes no further write once it has this many operations.
const OPERATIONS_ENOUGH: usize = 500;

/// Takes the writes of the next transaction from the front of the queue.
pub fn take<T>(queue: &mut VecDeque<T>, operations: impl Fn(&T) -> usize) -> Vec<T> {
    let mut total = 0;
    let has_room = |write: &&T| {
        let had_room = total < OPERATIONS_ENOUGH;
        total += operations(write);
        had_room
    };
    let count = queue.iter().take(WRITES_MAX).take_while(has_room).count();
    queue.drain(..count).collect()
}

/// Divides the writes of a failed transaction into smaller ones, and keeps their order. The write at `culprit` runs alone.
/// If it is not known, all do.
pub fn divide<T>(mut writes: Vec<T>, culprit: Option<usize>) -> Vec<Vec<T>> {
    let Some(at) = culprit.filter(|at| *at < writes.len()) else {
        return writes.into_iter().map(|write| vec![write]).collect();
    };
    let later = writes.split_off(at + 1);
    let alone = writes.split_off(at);
    [writes, alone, later].into_iter().filter(|part| !part.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_has_a_limited_number_of_writes_and_operations() {
        assert_eq!(take(&mut VecDeque::from(vec![1; 250]), |count| *count).len(), 100);
        assert_eq!(take(&mut VecDeque::from(vec![1_000, 1]), |count| *count), [1_000]);
    }

    #[test]
    fn the_culprit_runs_alone_and_the_order_stays() {
        assert_eq!(divide(vec![1, 2, 3, 4], Some(2)), [vec![1, 2], vec![3], vec![4]]);
        assert_eq!(divide(vec![1, 2, 3], Some(0)), [vec![1], vec![2, 3]]);
        assert_eq!(divide(vec![1, 2], None), [vec![1], vec![2]]);
    }
}
