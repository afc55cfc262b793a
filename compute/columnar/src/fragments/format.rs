//! Wire format of query fragments: the request, with a plan in it, and batches of groups.
//!
//! ```text
//!   version (text) · database u32 · LSN u64 · lower and upper key · columns that are wanted · plan
//! ```
//!
//! Only computes of one version understand each other, so that nothing here has to stay as it is. Numbers are little-endian; a list or a text
//! begins with its length. Expressions that are the same for all rows are sent as their values: the other compute has neither parameters nor
//! a session. What would depend on the session's settings is refused.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Relation, Table};
use alluvium_executor::{read_tagged, write_tagged};
use alluvium_planner::plan::{AggregateCall, Expr, JoinKind, Node, OutputColumn, Plan, ScanOutput, SortKey};
use alluvium_storage::Lsn;
use alluvium_types::functions::framework::registry;
use alluvium_types::functions::{Builtin, FunctionRef, Volatility};
use alluvium_types::{BaseType, DataType, Datum};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow::ipc::CompressionType;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use bytes::Bytes;
use datafusion_common::{DataFusionError, exec_err};

use super::Snapshot;
use crate::copies::layout::refused;
use crate::copies::segment::Range;

/// The program version in a request. Requests from computes of other versions are refused.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A callback that returns the value of an expression if it is the same for all rows, and otherwise `None`.
type Constant<'c> = &'c dyn Fn(&Expr) -> Result<Option<Datum>>;

/// Gives the built-in functions of a name.
type Lookup<F> = fn(&str) -> &'static [FunctionRef<F>];

/// An encoded fragment request, which can be completed with any range of keys.
pub(crate) struct Request {
    head: Vec<u8>,
    body: Vec<u8>,
}

/// A decoded request to run one fragment of a distributed query.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) range: Range,
    /// Columns of the plan that are wanted.
    pub(crate) wanted: BTreeSet<usize>,
    /// The plan, whose top node is an aggregate.
    pub(crate) plan: Plan,
}

impl Request {
    pub(crate) fn new(
        snapshot: Snapshot,
        aggregate: &Plan,
        wanted: &BTreeSet<usize>,
        constant: Constant<'_>,
    ) -> Result<Request> {
        let mut head = Writer { out: Vec::new(), constant };
        head.bytes(VERSION.as_bytes());
        head.number(u64::from(snapshot.database));
        head.number(snapshot.lsn.0);
        let mut body = Writer { out: Vec::new(), constant };
        body.list(wanted, |writer, column| {
            writer.number(*column as u64);
            Ok(())
        })?;
        body.plan(aggregate)?;
        Ok(Request { head: head.out, body: body.out })
    }

    /// Encodes the request that asks another compute node to process the rows in a key range.
    pub(crate) fn of(&self, range: &Range) -> Bytes {
        let (lower, upper) = range;
        let mut writer = Writer { out: self.head.clone(), constant: &|_| Ok(None) };
        for end in [lower, upper] {
            match end {
                Bound::Included(key) | Bound::Excluded(key) => {
                    writer.flag(true);
                    writer.bytes(key);
                }
                Bound::Unbounded => writer.flag(false),
            }
        }
        writer.out.extend_from_slice(&self.body);
        writer.out.into()
    }

    /// Reads a request. `open` gives the catalog at its snapshot.
    pub(crate) fn read<C>(
        bytes: &[u8],
        open: impl FnOnce(Snapshot) -> Result<(Arc<Catalog>, C)>,
    ) -> Result<(Asked, C)> {
        let mut reader = Reader { rest: bytes, catalog: None };
        let version = reader.text()?;
        if version != VERSION {
            return Err(refused(format!("this compute has version {VERSION}, the other one {version}")));
        }
        let database = u32::try_from(reader.number()?).map_err(|_| damaged())?;
        let (catalog, context) = open(Snapshot { database, lsn: Lsn(reader.number()?) })?;
        reader.catalog = Some(catalog);
        let mut end = || -> Result<Option<Bytes>> {
            Ok(if reader.flag()? { Some(Bytes::copy_from_slice(reader.bytes()?)) } else { None })
        };
        let lower: Option<Bytes> = end()?;
        let upper: Option<Bytes> = end()?;
        let range = (lower.map_or(Bound::Unbounded, Bound::Included), upper.map_or(Bound::Unbounded, Bound::Excluded));
        let wanted = reader.list(Reader::size)?.into_iter().collect();
        let plan = reader.plan()?;
        Ok((Asked { range, wanted, plan }, context))
    }
}

fn damaged() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "malformed request for a part of a distributed query")
}

/// Returns whether a cast between these types gives the same result in all sessions.
fn is_plain_cast(from: DataType, to: DataType) -> bool {
    let kind = |of: DataType| match of.base {
        _ if of.array => None,
        BaseType::Int2 | BaseType::Int4 | BaseType::Int8 | BaseType::Numeric | BaseType::Bool => Some(0),
        BaseType::Text | BaseType::Varchar | BaseType::Bpchar => Some(0),
        BaseType::Date | BaseType::Timestamp => Some(1),
        _ => None,
    };
    let is_number = |of: DataType| {
        use BaseType::{Float4, Float8, Int2, Int4, Int8, Numeric};
        !of.array && matches!(of.base, Int2 | Int4 | Int8 | Numeric | Float4 | Float8)
    };
    is_number(from) && is_number(to) || kind(from).is_some() && kind(from) == kind(to)
}

struct Writer<'w> {
    out: Vec<u8>,
    constant: Constant<'w>,
}

impl Writer<'_> {
    fn number(&mut self, number: u64) {
        self.out.extend_from_slice(&number.to_le_bytes());
    }

    fn flag(&mut self, flag: bool) {
        self.out.push(u8::from(flag));
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.out.extend_from_slice(bytes);
    }

    fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        mut write: impl FnMut(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        let items = items.into_iter();
        self.number(items.len() as u64);
        items.into_iter().try_for_each(|item| write(self, item))
    }

    fn data_type(&mut self, of: DataType) -> Result<()> {
        // User-defined types have the same OIDs and labels on all computes of the branch, at the snapshot.
        let text = serde_json::to_vec(&of).map_err(|error| SqlError::internal(error.to_string()))?;
        self.bytes(&text);
        Ok(())
    }

    /// Encodes a built-in function as its position among the overloads that `lookup` returns for its name. User-defined
    /// routines are rejected, even if they have a built-in's name.
    fn builtin<F: Builtin>(&mut self, function: &FunctionRef<F>, lookup: Lookup<F>) -> Result<()> {
        let name = function.name();
        let at = lookup(name).iter().position(|known| known == function);
        let at = at.ok_or_else(|| refused(format!("function {name} is not known to other computes")))?;
        self.bytes(name.as_bytes());
        self.number(at as u64);
        Ok(())
    }

    fn function(&mut self, function: &FunctionRef) -> Result<()> {
        // Other computes evaluate without a catalog, in which configurations and dictionaries are looked up.
        let reads_catalog =
            function.args().iter().any(|arg| matches!(arg.base, BaseType::Regconfig | BaseType::Regdictionary));
        if function.volatility() != Volatility::Immutable || function.is_session() || reads_catalog {
            return Err(refused(format!("function {} depends on the session", function.name())));
        }
        self.flag(function.is_operator());
        self.builtin(function, if function.is_operator() { registry::operators } else { registry::functions })
    }

    fn exprs(&mut self, exprs: &[Expr]) -> Result<()> {
        self.list(exprs, Self::expr)
    }

    fn option(&mut self, expr: Option<&Expr>) -> Result<()> {
        self.flag(expr.is_some());
        expr.map_or(Ok(()), |expr| self.expr(expr))
    }

    fn expr(&mut self, expr: &Expr) -> Result<()> {
        alluvium_base::stack::check()?;
        if let Some(value) = (self.constant)(expr)? {
            if matches!(value, Datum::Collated(_)) {
                return Err(refused("a collation cannot be sent to other computes"));
            }
            self.out.push(0);
            self.data_type(expr.data_type())?;
            self.flag(!value.is_null());
            if !value.is_null() {
                let mut bytes = Vec::new();
                write_tagged(&value, &mut bytes);
                self.bytes(&bytes);
            }
            return Ok(());
        }
        match expr {
            Expr::Column { index, data_type } => {
                self.out.push(1);
                self.number(*index as u64);
                self.data_type(*data_type)
            }
            Expr::Call { function, args, data_type } => {
                self.out.push(2);
                self.function(function)?;
                self.exprs(args)?;
                self.data_type(*data_type)
            }
            Expr::Cast { expr, to, explicit } => {
                if !is_plain_cast(expr.data_type(), *to) {
                    return Err(refused("a conversion depends on the session"));
                }
                self.out.push(3);
                self.expr(expr)?;
                self.data_type(*to)?;
                self.flag(*explicit);
                Ok(())
            }
            Expr::And(terms) => {
                self.out.push(4);
                self.exprs(terms)
            }
            Expr::Or(terms) => {
                self.out.push(5);
                self.exprs(terms)
            }
            Expr::Not(expr) => {
                self.out.push(6);
                self.expr(expr)
            }
            Expr::IsNull { expr, negated } => {
                self.out.push(7);
                self.flag(*negated);
                self.expr(expr)
            }
            Expr::BooleanTest { expr, value, negated } => {
                self.out.push(8);
                self.flag(*value);
                self.flag(*negated);
                self.expr(expr)
            }
            Expr::Distinct { left, right, negated } => {
                self.out.push(9);
                self.flag(*negated);
                self.expr(left)?;
                self.expr(right)
            }
            Expr::Case { branches, otherwise, data_type } => {
                self.out.push(10);
                self.list(branches, |writer, (condition, result)| {
                    writer.expr(condition)?;
                    writer.expr(result)
                })?;
                self.option(otherwise.as_deref())?;
                self.data_type(*data_type)
            }
            Expr::Coalesce { args, data_type } => {
                self.out.push(11);
                self.exprs(args)?;
                self.data_type(*data_type)
            }
            Expr::Extremum { args, greatest, data_type } => {
                self.out.push(12);
                self.flag(*greatest);
                self.exprs(args)?;
                self.data_type(*data_type)
            }
            Expr::InList { expr, list, negated } => {
                self.out.push(13);
                self.flag(*negated);
                self.expr(expr)?;
                self.exprs(list)
            }
            Expr::Quantified { expr, operator, array, all } => {
                self.out.push(14);
                self.flag(*all);
                self.function(operator)?;
                self.expr(expr)?;
                self.expr(array)
            }
            _ => Err(refused("an expression cannot be sent to other computes")),
        }
    }

    fn plan(&mut self, plan: &Plan) -> Result<()> {
        alluvium_base::stack::check()?;
        self.list(&plan.columns, |writer, column| writer.data_type(column.data_type))?;
        [plan.rows, plan.total_cost].into_iter().for_each(|estimate| self.number(estimate.to_bits()));
        match &plan.node {
            Node::SeqScan { table, output, filter } if !output.with_key => {
                self.out.push(0);
                self.number(u64::from(table.oid));
                self.number(table.tree.0.0);
                self.list(&output.columns, |writer, column| {
                    writer.number(*column as u64);
                    writer.data_type(table.columns[*column].data_type)
                })?;
                self.option(filter.as_ref())
            }
            Node::Filter { input, predicate } => {
                self.out.push(1);
                self.expr(predicate)?;
                self.plan(input)
            }
            Node::Project { input, exprs } => {
                self.out.push(2);
                self.exprs(exprs)?;
                self.plan(input)
            }
            Node::HashJoin { kind, left, right, left_keys, right_keys, null_safe, filter } => {
                self.out.push(3);
                self.out.push(JOIN_KINDS.iter().position(|known| known == kind).expect("all are there") as u8);
                self.exprs(left_keys)?;
                self.exprs(right_keys)?;
                self.list(null_safe, |writer, safe| {
                    writer.flag(*safe);
                    Ok(())
                })?;
                self.option(filter.as_ref())?;
                self.plan(left)?;
                self.plan(right)
            }
            Node::NestedLoopJoin { kind: JoinKind::Inner, left, right, on, lateral: false } => {
                self.out.push(4);
                self.option(on.as_ref())?;
                self.plan(left)?;
                self.plan(right)
            }
            Node::Distinct { input, on: None } => {
                self.out.push(5);
                self.plan(input)
            }
            // Grouping sets are made of the groups of all keys, by the compute that asks.
            Node::Aggregate { input, keys, aggregates, sets: _ } => {
                self.out.push(6);
                self.exprs(keys)?;
                self.list(aggregates, Self::aggregate)?;
                self.plan(input)
            }
            _ => Err(refused("an operator cannot be sent to other computes")),
        }
    }

    fn aggregate(&mut self, call: &AggregateCall) -> Result<()> {
        self.builtin(&call.function, registry::aggregates)?;
        self.exprs(&call.args)?;
        self.flag(call.distinct);
        self.option(call.filter.as_ref())?;
        self.list(&call.order_by, |writer, key| {
            writer.flag(key.descending);
            writer.flag(key.nulls_first);
            writer.expr(&key.expr)
        })?;
        self.data_type(call.data_type)
    }
}

/// The join kinds, indexed by their numbers in the wire format.
const JOIN_KINDS: [JoinKind; 6] =
    [JoinKind::Inner, JoinKind::Left, JoinKind::Right, JoinKind::Full, JoinKind::Semi, JoinKind::Anti];

struct Reader<'r> {
    rest: &'r [u8],
    catalog: Option<Arc<Catalog>>,
}

impl<'r> Reader<'r> {
    fn take(&mut self, bytes: usize) -> Result<&'r [u8]> {
        let (taken, rest) = self.rest.split_at_checked(bytes).ok_or_else(damaged)?;
        self.rest = rest;
        Ok(taken)
    }

    fn byte(&mut self) -> Result<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn flag(&mut self) -> Result<bool> {
        self.byte().map(|byte| byte != 0)
    }

    fn number(&mut self) -> Result<u64> {
        let bytes = self.take(8)?;
        Ok(u64::from_le_bytes(bytes.try_into().expect("eight bytes")))
    }

    fn size(&mut self) -> Result<usize> {
        usize::try_from(self.number()?).map_err(|_| damaged())
    }

    fn bytes(&mut self) -> Result<&'r [u8]> {
        let length = self.size()?;
        self.take(length)
    }

    fn text(&mut self) -> Result<&'r str> {
        std::str::from_utf8(self.bytes()?).map_err(|_| damaged())
    }

    fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        // A length that is not true ends with the bytes.
        (0..self.number()?).map(|_| read(self)).collect()
    }

    fn data_type(&mut self) -> Result<DataType> {
        serde_json::from_slice(self.bytes()?).map_err(|_| damaged())
    }

    fn builtin<F: Builtin>(&mut self, lookup: Lookup<F>) -> Result<FunctionRef<F>> {
        let name = self.text()?;
        lookup(name).get(self.size()?).cloned().ok_or_else(damaged)
    }

    fn function(&mut self) -> Result<FunctionRef> {
        if self.flag()? { self.builtin(registry::operators) } else { self.builtin(registry::functions) }
    }

    fn exprs(&mut self) -> Result<Vec<Expr>> {
        self.list(Self::expr)
    }

    fn boxed(&mut self) -> Result<Box<Expr>> {
        self.expr().map(Box::new)
    }

    fn option(&mut self) -> Result<Option<Expr>> {
        if self.flag()? { self.expr().map(Some) } else { Ok(None) }
    }

    fn expr(&mut self) -> Result<Expr> {
        alluvium_base::stack::check()?;
        Ok(match self.byte()? {
            0 => {
                let data_type = self.data_type()?;
                let value = match self.flag()? {
                    true => read_tagged(&mut self.bytes()?).map_err(|_| damaged())?,
                    false => Datum::Null,
                };
                Expr::Literal { value, data_type }
            }
            1 => Expr::Column { index: self.size()?, data_type: self.data_type()? },
            2 => Expr::Call { function: self.function()?, args: self.exprs()?, data_type: self.data_type()? },
            3 => Expr::Cast { expr: self.boxed()?, to: self.data_type()?, explicit: self.flag()? },
            4 => Expr::And(self.exprs()?),
            5 => Expr::Or(self.exprs()?),
            6 => Expr::Not(self.boxed()?),
            7 => Expr::IsNull { negated: self.flag()?, expr: self.boxed()? },
            8 => Expr::BooleanTest { value: self.flag()?, negated: self.flag()?, expr: self.boxed()? },
            9 => Expr::Distinct { negated: self.flag()?, left: self.boxed()?, right: self.boxed()? },
            10 => Expr::Case {
                branches: self.list(|reader| Ok((reader.expr()?, reader.expr()?)))?,
                otherwise: self.option()?.map(Box::new),
                data_type: self.data_type()?,
            },
            11 => Expr::Coalesce { args: self.exprs()?, data_type: self.data_type()? },
            12 => Expr::Extremum { greatest: self.flag()?, args: self.exprs()?, data_type: self.data_type()? },
            13 => Expr::InList { negated: self.flag()?, expr: self.boxed()?, list: self.exprs()? },
            14 => Expr::Quantified {
                all: self.flag()?,
                operator: self.function()?,
                expr: self.boxed()?,
                array: self.boxed()?,
            },
            _ => return Err(damaged()),
        })
    }

    /// Reads a table reference and its columns. Fails unless the table and those columns are defined as on the
    /// requesting compute.
    fn table(&mut self) -> Result<(Arc<Table>, Vec<usize>)> {
        let oid = u32::try_from(self.number()?).map_err(|_| damaged())?;
        let tree = self.number()?;
        let columns = self.list(|reader| Ok((reader.size()?, reader.data_type()?)))?;
        let found = self.catalog.as_ref().and_then(|catalog| catalog.relation_by_oid(oid));
        let is_same = |table: &Table| {
            let has =
                |(at, of): &(usize, DataType)| table.columns.get(*at).is_some_and(|column| column.data_type == *of);
            table.tree.0.0 == tree && columns.iter().all(has)
        };
        match found {
            Some(Relation::Table(table)) if is_same(&table) => {
                Ok((table, columns.into_iter().map(|(column, _)| column).collect()))
            }
            _ => Err(refused("a table has a different definition on this compute")),
        }
    }

    fn plans(&mut self) -> Result<Box<Plan>> {
        self.plan().map(Box::new)
    }

    fn plan(&mut self) -> Result<Plan> {
        alluvium_base::stack::check()?;
        let column = |data_type| OutputColumn::new("", data_type);
        let columns = self.list(|reader| reader.data_type().map(column))?;
        let rows = f64::from_bits(self.number()?);
        let total_cost = f64::from_bits(self.number()?);
        let node = match self.byte()? {
            0 => {
                let (table, columns) = self.table()?;
                let alias = table.name.as_str().into();
                let output = ScanOutput { columns, with_key: false, unread: Vec::new(), alias };
                Node::SeqScan { table, output, filter: self.option()? }
            }
            1 => Node::Filter { predicate: self.expr()?, input: self.plans()? },
            2 => Node::Project { exprs: self.exprs()?, input: self.plans()? },
            3 => Node::HashJoin {
                kind: *JOIN_KINDS.get(usize::from(self.byte()?)).ok_or_else(damaged)?,
                left_keys: self.exprs()?,
                right_keys: self.exprs()?,
                null_safe: self.list(Self::flag)?,
                filter: self.option()?,
                left: self.plans()?,
                right: self.plans()?,
            },
            4 => Node::NestedLoopJoin {
                kind: JoinKind::Inner,
                on: self.option()?,
                left: self.plans()?,
                right: self.plans()?,
                lateral: false,
            },
            5 => Node::Distinct { input: self.plans()?, on: None },
            6 => Node::Aggregate {
                keys: self.exprs()?,
                aggregates: self.list(Self::aggregate)?,
                input: self.plans()?,
                sets: None,
            },
            _ => return Err(damaged()),
        };
        Ok(Plan { node, columns, rows, startup_cost: 0.0, total_cost })
    }

    fn aggregate(&mut self) -> Result<AggregateCall> {
        Ok(AggregateCall {
            function: self.builtin(registry::aggregates)?,
            args: self.exprs()?,
            distinct: self.flag()?,
            filter: self.option()?,
            order_by: self.list(|reader| {
                Ok(SortKey { descending: reader.flag()?, nulls_first: reader.flag()?, expr: reader.expr()? })
            })?,
            data_type: self.data_type()?,
        })
    }
}

/// A batch as an Arrow IPC stream of its own.
pub(crate) fn encode_batch(batch: &RecordBatch) -> datafusion_common::Result<Bytes> {
    let options = IpcWriteOptions::default().try_with_compression(Some(CompressionType::LZ4_FRAME))?;
    let mut stream = StreamWriter::try_new_with_options(Vec::new(), &batch.schema(), options)?;
    stream.write(batch)?;
    Ok(stream.into_inner()?.into())
}

/// The batch that another compute has encoded. It must have the columns that are expected of it.
pub(crate) fn decode_batch(bytes: &Bytes, schema: &SchemaRef) -> datafusion_common::Result<RecordBatch> {
    let Some(batch) = StreamReader::try_new(Cursor::new(bytes), None)?.next() else {
        return exec_err!("another compute node sent an empty row batch in a distributed query");
    };
    let batch = batch?;
    let types = |schema: &SchemaRef| schema.fields().iter().map(|field| field.data_type().clone()).collect::<Vec<_>>();
    if types(&batch.schema()) != types(schema) {
        return exec_err!("another compute node returned unexpected columns in a distributed query");
    }
    RecordBatch::try_new(schema.clone(), batch.columns().to_vec()).map_err(DataFusionError::from)
}
