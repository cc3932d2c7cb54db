//! How much memory an old version of a tree costs beside a later one.

use super::Tree;
use super::node::{Link, Node, Target};
use std::sync::Arc;

impl Tree {
    /// Says that later versions exist. The pages that this one reads may be garbage, so they go to a cache of their
    /// own, an eighth of the usual size.
    pub fn mark_outdated(&mut self) {
        self.pages.is_outdated = true;
    }

    /// The memory that this tree keeps alive, without the nodes that it shares with `later`. The result may be too
    /// high, but not too low. The work is proportional to the result.
    pub fn memory_beside(&self, later: &Self) -> usize {
        self.unsaved_bytes() - shared(&self.merkle.link, &later.merkle.link) - shared(&self.keys, &later.keys)
    }
}

/// The memory of the nodes that both links lead to by the same path.
fn shared(old: &Link, new: &Link) -> usize {
    let (Target::Memory { node: one, bytes }, Target::Memory { node: other, .. }) =
        (&old.target, &new.target)
    else {
        return 0;
    };
    match (one, other) {
        (Node::Row(one), Node::Row(other)) if Arc::ptr_eq(one, other) => *bytes,
        (Node::Fork(one), Node::Fork(other)) if Arc::ptr_eq(one, other) => *bytes,
        (Node::Branch(one), Node::Branch(other)) if Arc::ptr_eq(one, other) => *bytes,
        (Node::Fork(one), Node::Fork(other)) => {
            one.iter().zip(other.iter()).map(|(one, other)| shared(&one.link, &other.link)).sum()
        }
        (Node::Branch(one), Node::Branch(other)) => {
            let place = |bound| other[1..].partition_point(|(other, _)| other <= bound);
            one.iter().map(|(bound, child)| shared(child, &other[place(bound)].1)).sum()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::super::Changes;
    use super::*;

    #[test]
    fn an_old_tree_costs_what_later_changes_have_replaced() {
        let key = |index: u32| [&b"\x02kv"[..], &index.to_be_bytes()].concat();
        let old = Tree::from_leaves((0..20_000).map(|index| (key(2 * index), vec![1; 100])));
        let beside = |indexes: &mut dyn Iterator<Item = u32>| {
            let changes = Changes::from_iter(indexes.map(|index| (key(index), Some(vec![2; 100].into()))));
            old.memory_beside(&old.changed(&changes).unwrap())
        };
        assert_eq!(old.memory_beside(&old), 0);
        assert!((100..40_000).contains(&beside(&mut [7_001].into_iter())));
        assert!(beside(&mut (0..40_000).step_by(2)) > 20_000 * 100);
        assert_eq!(old.memory_beside(&Tree::default()), old.unsaved_bytes());
    }
}
