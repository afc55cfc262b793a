//! [`EncodedTree`]: the bytes in which the catalog stores the tree of a definition.
//!
//! ```text
//! tree       version u8 · node
//! record     its fields in the order of `nodes.rs`
//! choice     the number of the variant u8 · its fields
//! list       length varint · elements
//! optional   0, or 1 · the value
//! integer    varint; a signed one in zigzag form
//! string     length varint · UTF-8
//! ```
//!
//! Positions in the text of a statement are not stored. The format is written down node by node in `nodes.rs`, and is not derived from
//! the types of the syntax tree or of the planner. Reading needs nothing but the bytes.

mod nodes;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack;
use alluvium_storage::varint::{Input, put_bytes, put_varint};
use alluvium_syntax::ast::{Dml, Expr, Origin, Pos};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::persistence::datum_codec::{decode_bytes, encode_bytes};

/// The version of the format of stored syntax trees.
const TREE_VERSION: u8 = 1;

/// The syntax tree of a definition that the catalog stores, such as a view or a default.
#[derive(Clone, Debug, PartialEq)]
pub enum Tree {
    /// A default, a check, a generated column, or a key or condition of an index.
    Expression(Expr),
    /// The query of a view or of a condition, or a statement of a routine's body.
    Statement(Dml),
}

/// A serialized syntax tree. Equal trees have equal bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EncodedTree(Arc<[u8]>);

impl EncodedTree {
    /// Encodes a syntax tree. Fails with 54001 if the tree is too deep for the stack.
    pub fn new(tree: &Tree) -> Result<Self> {
        let mut bytes = vec![TREE_VERSION];
        tree.write(&mut bytes)?;
        Ok(Self(bytes.into()))
    }

    /// Decodes the syntax tree. Each expression has the position [`Pos::STORED`]. Fails with XX001 if the bytes are
    /// damaged.
    pub fn decode(&self) -> Result<Tree> {
        let mut input = Input::new(&self.0);
        let version = input.byte().map_err(damaged)?;
        if version != TREE_VERSION {
            return Err(damaged(format_args!("it has format version {version}; this program reads {TREE_VERSION}")));
        }
        let tree = Tree::read(&mut input)?;
        if input.is_empty() { Ok(tree) } else { Err(damaged("bytes follow its end")) }
    }
}

impl Serialize for EncodedTree {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str(&encode_bytes(&self.0))
    }
}

impl<'de> Deserialize<'de> for EncodedTree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let bytes = decode_bytes(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)?;
        Ok(Self(bytes.into()))
    }
}

#[cold]
fn damaged(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("a stored definition is damaged: {reason}"))
}

/// A syntax tree node that can be serialized for the catalog.
trait Node: Sized {
    fn write(&self, out: &mut Vec<u8>) -> Result<()>;
    fn read(input: &mut Input<'_>) -> Result<Self>;
}

impl Node for bool {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        out.push(u8::from(*self));
        Ok(())
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        match input.byte().map_err(damaged)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(damaged(format_args!("{other} is not a truth value"))),
        }
    }
}

impl Node for usize {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        put_varint(out, *self as u64);
        Ok(())
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        input.varint().map_err(damaged)?.try_into().map_err(damaged)
    }
}

impl Node for u32 {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        (*self as usize).write(out)
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        usize::read(input)?.try_into().map_err(damaged)
    }
}

impl Node for i64 {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        put_varint(out, ((self << 1) ^ (self >> 63)).cast_unsigned());
        Ok(())
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        let zigzag = input.varint().map_err(damaged)?;
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }
}

impl Node for String {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        put_bytes(out, self.as_bytes());
        Ok(())
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        let bytes = input.bytes().map_err(damaged)?;
        str::from_utf8(bytes).map(str::to_owned).map_err(damaged)
    }
}

impl Node for Box<[u8]> {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        put_bytes(out, self);
        Ok(())
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        input.bytes().map(Box::from).map_err(damaged)
    }
}

impl Node for Pos {
    fn write(&self, _: &mut Vec<u8>) -> Result<()> {
        Ok(())
    }

    fn read(_: &mut Input<'_>) -> Result<Self> {
        Ok(Pos::NONE)
    }
}

/// The origin takes no bytes: a definition derives it from its dependencies, and gives it to the root of the loaded tree.
impl Node for Origin {
    fn write(&self, _: &mut Vec<u8>) -> Result<()> {
        Ok(())
    }

    fn read(_: &mut Input<'_>) -> Result<Self> {
        Ok(Origin::Written)
    }
}

impl Node for Expr {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        self.kind.write(out)
    }

    /// Reads an expression. Its special position indicates to the binder that the names are resolved, and that none of
    /// its strings came from the client.
    fn read(input: &mut Input<'_>) -> Result<Self> {
        Node::read(input).map(|kind| Expr::new(kind, Pos::STORED))
    }
}

impl<T: Node> Node for Box<T> {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        stack::check()?;
        (**self).write(out)
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        stack::check()?;
        T::read(input).map(Box::new)
    }
}

impl<T: Node> Node for Option<T> {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        self.is_some().write(out)?;
        self.as_ref().map_or(Ok(()), |node| node.write(out))
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        if bool::read(input)? { T::read(input).map(Some) } else { Ok(None) }
    }
}

impl<T: Node> Node for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        stack::check()?;
        self.len().write(out)?;
        self.iter().try_for_each(|node| node.write(out))
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        stack::check()?;
        let length = usize::read(input)?;
        // Every element takes a byte or more.
        if length > input.rest().len() {
            return Err(damaged("a list is longer than its bytes"));
        }
        let mut nodes = Vec::with_capacity(length);
        for _ in 0..length {
            nodes.push(T::read(input)?);
        }
        Ok(nodes)
    }
}

impl<A: Node, B: Node> Node for (A, B) {
    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        self.0.write(out)?;
        self.1.write(out)
    }

    fn read(input: &mut Input<'_>) -> Result<Self> {
        Ok((A::read(input)?, B::read(input)?))
    }
}
