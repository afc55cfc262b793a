//! Parts of plans that another engine runs, and the way back from it.

use std::sync::Arc;

use super::{Factory, Node, Operator};
use crate::engine::{Part, PartOptions, Rows};
use crate::error::Result;
use crate::executor::Context;
use crate::types::Row;

/// A part that the other engine runs, and the row engine's operators for the same result.
pub(crate) struct ColumnarCode {
    pub part: Arc<dyn Part>,
    pub fallback: Node,
    pub options: PartOptions,
}

enum Columnar {
    Unopened(Arc<ColumnarCode>),
    ByColumns(Box<dyn Rows>),
    ByRows(Box<dyn Operator>),
}

impl Factory for ColumnarCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Columnar::Unopened(self))
    }
}

impl Operator for Columnar {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        // An interrupt is also one of the reasons for which a part gives no result.
        cx.poll()?;
        match self {
            Columnar::ByColumns(rows) => rows.next(out),
            Columnar::ByRows(rows) => rows.next(cx, out),
            Columnar::Unopened(code) => {
                *self = match code.part.run(cx.exec(), code.options) {
                    Some(rows) => Columnar::ByColumns(rows),
                    None => Columnar::ByRows(code.fallback.open(cx)),
                };
                self.next(cx, out)
            }
        }
    }
}
