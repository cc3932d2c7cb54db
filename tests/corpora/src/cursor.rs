//! Turns fuzzer input into a sequence of choices. Once the input runs out, every choice is zero.

#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn u8(&mut self) -> u8 {
        let Some((first, rest)) = self.bytes.split_first() else { return 0 };
        self.bytes = rest;
        *first
    }

    pub(crate) fn u16(&mut self) -> u16 {
        u16::from_be_bytes([self.u8(), self.u8()])
    }

    /// A number below `bound`. `bound` must not be zero.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        let chosen = if bound <= 256 {
            usize::from(self.u8())
        } else {
            usize::from(self.u16()) << 8 | usize::from(self.u8())
        };
        chosen % bound
    }

    pub(crate) fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    pub(crate) fn flag(&mut self) -> bool {
        self.u8() & 1 == 1
    }

    /// Takes the next `most` bytes of the input, or fewer if the input runs out.
    pub(crate) fn bytes(&mut self, most: usize) -> Vec<u8> {
        let count = most.min(self.bytes.len());
        let (taken, rest) = self.bytes.split_at(count);
        self.bytes = rest;
        taken.to_vec()
    }
}
