//! A sequence whose clones share their memory until one of them changes.
//!
//! It is a B+ tree in which each node knows its length. A write copies only the shared nodes on its path. A sequence
//! that its owner keeps sorted can also be searched, because each branch has the last item of each of its children.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use arrayvec::ArrayVec;

/// The maximum number of items or children in a node. Five levels hold 33 million items.
const WIDTH: usize = 32;
/// A node with fewer items or children is merged with a neighbor.
const MIN_WIDTH: usize = WIDTH / 4;

/// A leaf is too wide by at most one item, until it is split. Storing its items inline saves a cache miss.
type Items<T> = ArrayVec<T, { WIDTH + 1 }>;

#[derive(Clone, Debug)]
pub(crate) struct Tree<T> {
    node: Node<T>,
    len: usize,
}

/// Only the root can be empty, and all leaves have the same depth.
#[derive(Clone, Debug)]
enum Node<T> {
    Leaf(Arc<Items<T>>),
    Branch(Arc<Vec<Child<T>>>),
}

impl<T> Node<T> {
    fn leaf(items: impl IntoIterator<Item = T>) -> Self {
        Self::Leaf(Arc::new(items.into_iter().collect()))
    }

    fn branch(children: Vec<Child<T>>) -> Self {
        Self::Branch(Arc::new(children))
    }
}

#[derive(Clone, Debug)]
struct Child<T> {
    last: T,
    tree: Tree<T>,
}

impl<T: Clone> Child<T> {
    fn new(tree: Tree<T>) -> Self {
        Self { last: tree.last().expect("a child is not empty").clone(), tree }
    }
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Self { node: Node::leaf([]), len: 0 }
    }
}

impl<T: Clone> Tree<T> {
    fn new(node: Node<T>) -> Self {
        let len = match &node {
            Node::Leaf(items) => items.len(),
            Node::Branch(children) => children.iter().map(|child| child.tree.len).sum(),
        };
        Self { node, len }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn last(&self) -> Option<&T> {
        match &self.node {
            Node::Leaf(items) => items.last(),
            Node::Branch(children) => children.last().map(|child| &child.last),
        }
    }

    /// Returns the items from `index` to the end of their leaf.
    fn run_at(&self, index: usize) -> &[T] {
        match &self.node {
            Node::Leaf(items) => items.get(index..).unwrap_or_default(),
            Node::Branch(children) => {
                let (child, index) = locate(children, index);
                children[child].tree.run_at(index)
            }
        }
    }

    /// Iterates over the items in `range` that exist.
    pub(crate) fn range(&self, range: Range<usize>) -> impl Iterator<Item = &T> {
        let mut index = range.start;
        let runs = std::iter::from_fn(move || {
            let run = self.run_at(index);
            index += run.len();
            (!run.is_empty()).then_some(run)
        });
        runs.flatten().take(range.len())
    }

    /// Returns the index of the first item that is not before the target, and that item. The items must be sorted.
    pub(crate) fn seek(&self, is_before: impl Fn(&T) -> bool) -> (usize, Option<&T>) {
        let (mut tree, mut skipped) = (self, 0);
        loop {
            match &tree.node {
                Node::Leaf(items) => {
                    let index = items.partition_point(is_before);
                    return (skipped + index, items.get(index));
                }
                Node::Branch(children) => {
                    let child = children.partition_point(|child| is_before(&child.last)).min(children.len() - 1);
                    skipped += children[..child].iter().map(|child| child.tree.len).sum::<usize>();
                    tree = &children[child].tree;
                }
            }
        }
    }

    /// Like [`Tree::seek`] without the index, for a comparison that reads only the item. Comparing everything in a
    /// node then takes less time than a binary search, because the cache misses overlap.
    pub(crate) fn first(&self, is_before: impl Fn(&T) -> bool) -> Option<&T> {
        match &self.node {
            Node::Leaf(items) => items.get(items.iter().filter(|item| is_before(item)).count()),
            Node::Branch(children) => {
                children.get(children.iter().filter(|child| is_before(&child.last)).count())?.tree.first(is_before)
            }
        }
    }

    // ---- Writes. The index must be in range. ----

    pub(crate) fn insert(&mut self, index: usize, item: T) {
        self.edit(index, |items, index| items.insert(index, item));
    }

    pub(crate) fn replace(&mut self, index: usize, item: T) -> T {
        self.edit(index, |items, index| std::mem::replace(&mut items[index], item))
    }

    pub(crate) fn remove(&mut self, index: usize) -> T {
        self.edit(index, Items::remove)
    }

    /// Lets `change` add, replace or remove one item in the leaf that contains `index`.
    fn edit<R>(&mut self, index: usize, change: impl FnOnce(&mut Items<T>, usize) -> R) -> R {
        let result = self.edit_below(index, change);
        if let Some(second) = self.split() {
            *self = Self::new(Node::branch(vec![Child::new(self.clone()), Child::new(second)]));
        }
        while let Node::Branch(children) = &self.node
            && children.len() < 2
        {
            *self = children.first().map(|child| child.tree.clone()).unwrap_or_default();
        }
        result
    }

    /// Like [`Tree::edit`], but leaves this node's own width to its parent.
    fn edit_below<R>(&mut self, index: usize, change: impl FnOnce(&mut Items<T>, usize) -> R) -> R {
        match &mut self.node {
            Node::Leaf(items) => {
                let result = change(Arc::make_mut(items), index);
                self.len = items.len();
                result
            }
            Node::Branch(children) => {
                let children = Arc::make_mut(children);
                let (child, index) = locate(children, index);
                let tree = &mut children[child].tree;
                self.len -= tree.len;
                let result = tree.edit_below(index, change);
                self.len += tree.len;
                rebalance(children, child);
                result
            }
        }
    }

    fn width(&self) -> usize {
        match &self.node {
            Node::Leaf(items) => items.len(),
            Node::Branch(children) => children.len(),
        }
    }

    /// Removes and returns the end of a node that is too wide. Leaves that grow at their end stay mostly full.
    fn split(&mut self) -> Option<Self> {
        if self.width() <= WIDTH {
            return None;
        }
        let second = Self::new(match &mut self.node {
            Node::Leaf(items) => Node::leaf(Arc::make_mut(items).drain(WIDTH - MIN_WIDTH..)),
            Node::Branch(children) => Node::branch(Arc::make_mut(children).split_off(WIDTH - MIN_WIDTH)),
        });
        self.len -= second.len;
        Some(second)
    }

    /// Appends the next node of the same level, or as much of it as makes the two equal. Returns the rest.
    fn merge(&mut self, next: Self) -> Option<Self> {
        let total = self.width() + next.width();
        let wanted = if total > WIDTH { total / 2 } else { total };
        let (first, rest) = match (&self.node, &next.node) {
            (Node::Leaf(items), Node::Leaf(more)) => {
                let mut all = items.iter().chain(more.iter()).cloned();
                (Node::leaf(all.by_ref().take(wanted)), Node::leaf(all))
            }
            (Node::Branch(children), Node::Branch(more)) => {
                let mut all = children.iter().chain(more.iter()).cloned();
                (Node::branch(all.by_ref().take(wanted).collect()), Node::branch(all.collect()))
            }
            _ => unreachable!("all leaves have the same depth"),
        };
        *self = Self::new(first);
        (wanted < total).then(|| Self::new(rest))
    }

    // ---- Comparing clones ----

    /// Returns the items of each tree that are not in a node of both, in order. The cost depends on their number.
    pub(crate) fn unshared<'a>(&'a self, other: &'a Self) -> [Vec<&'a T>; 2] {
        let mut sides = [vec![self], vec![other]];
        for height in (0..=self.height().max(other.height())).rev() {
            let [first, second] = sides.each_ref().map(|side| BTreeSet::from_iter(side.iter().map(|it| it.address())));
            sides[0].retain(|tree| !second.contains(&tree.address()));
            sides[1].retain(|tree| !first.contains(&tree.address()));

            for side in &mut sides {
                if height > 0 && side.first().is_some_and(|tree| tree.height() == height) {
                    *side = side.iter().flat_map(|tree| tree.children()).map(|child| &child.tree).collect();
                }
            }
        }
        sides.map(|leaves| leaves.into_iter().flat_map(|leaf| leaf.run_at(0)).collect())
    }

    fn address(&self) -> *const () {
        match &self.node {
            Node::Leaf(items) => Arc::as_ptr(items).cast(),
            Node::Branch(children) => Arc::as_ptr(children).cast(),
        }
    }

    fn children(&self) -> &[Child<T>] {
        match &self.node {
            Node::Leaf(_) => &[],
            Node::Branch(children) => children,
        }
    }

    fn height(&self) -> usize {
        self.children().first().map_or(0, |child| 1 + child.tree.height())
    }
}

/// Builds full nodes, in linear time.
impl<T: Clone> FromIterator<T> for Tree<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut level: Vec<Self> = runs(items.into_iter()).map(Node::leaf).map(Self::new).collect();
        while level.len() > 1 {
            level = runs(level.into_iter().map(Child::new)).map(Node::branch).map(Self::new).collect();
        }
        level.pop().unwrap_or_default()
    }
}

fn runs<T>(mut items: impl Iterator<Item = T>) -> impl Iterator<Item = Vec<T>> {
    std::iter::from_fn(move || Some(Vec::from_iter(items.by_ref().take(WIDTH))).filter(|run| !run.is_empty()))
}

/// Returns the child that contains `index`, or the last one, and the index within that child.
fn locate<T>(children: &[Child<T>], mut index: usize) -> (usize, usize) {
    let mut child = 0;
    while child + 1 < children.len() && index >= children[child].tree.len {
        index -= children[child].tree.len;
        child += 1;
    }
    (child, index)
}

/// Restores the invariants of a child that has been edited.
fn rebalance<T: Clone>(children: &mut Vec<Child<T>>, mut child: usize) {
    if children[child].tree.len == 0 {
        children.remove(child);
        return;
    }

    let second = if children[child].tree.width() < MIN_WIDTH && children.len() > 1 {
        child = child.min(children.len() - 2);
        let next = children.remove(child + 1);
        children[child].tree.merge(next.tree)
    } else {
        children[child].tree.split()
    };
    if let Some(second) = second {
        children.insert(child + 1, Child::new(second));
    }
    children[child].last = children[child].tree.last().expect("the child is not empty").clone();
}
