//! The nodes of the stored format: the order of their fields and the numbers of their variants.
//!
//! Every field and variant must be listed, so a change of the syntax tree does not compile until it has been given a place here.
//! A new variant takes a new number. Any other change of these lists is a new version of the format.

use alluvium_base::error::Result;
use alluvium_storage::varint::Input;
use alluvium_syntax::ast::*;

use super::{Node, Tree, damaged};

/// Reads a field. The name only repeats the expression once for each field of a tuple.
macro_rules! read_field {
    ($field:ident, $input:ident) => {
        Node::read($input)?
    };
}

/// Stores each struct as its fields, in the listed order.
macro_rules! records {
    ($($record:ident $({ $($named:ident),+ })? $(( $only:ident ))?;)+) => {
        $(impl Node for $record {
            fn write(&self, out: &mut Vec<u8>) -> Result<()> {
                let Self $({ $($named),+ })? $(( $only ))? = self;
                $($($named.write(out)?;)+)?
                $($only.write(out)?;)?
                Ok(())
            }

            fn read(input: &mut Input<'_>) -> Result<Self> {
                Ok(Self $({ $($named: Node::read(input)?),+ })? $(( read_field!($only, input) ))?)
            }
        })+
    };
}

/// Stores each enum as the number of its variant, and then the variant's fields in the listed order.
macro_rules! choices {
    ($($choice:ident { $($number:literal $variant:ident $({ $($named:ident),+ })? $(( $($unnamed:ident),+ ))?,)+ })+) => {
        $(impl Node for $choice {
            fn write(&self, out: &mut Vec<u8>) -> Result<()> {
                match self {
                    $(Self::$variant $({ $($named),+ })? $(( $($unnamed),+ ))? => {
                        out.push($number);
                        $($($named.write(out)?;)+)?
                        $($($unnamed.write(out)?;)+)?
                    })+
                }
                Ok(())
            }

            fn read(input: &mut Input<'_>) -> Result<Self> {
                // A function for each variant keeps the frames of a deep tree small.
                let read_variant: fn(&mut Input<'_>) -> Result<Self> = match input.byte().map_err(damaged)? {
                    $($number => |_input| {
                        Ok(Self::$variant $({ $($named: Node::read(_input)?),+ })? $(( $(read_field!($unnamed, _input)),+ ))?)
                    },)+
                    other => return Err(damaged(format_args!("{} has no variant {other}", stringify!($choice)))),
                };
                read_variant(input)
            }
        })+
    };
}

// Names, and the nodes of the binder.
records! {
    Ident { name, identity, pos };
    QualifiedName { qualifiers, name, identity, pos };
    RelationRef { name, only };
    FunctionName(name);
    OperatorName(name);
    CollationName(name);
    ColumnRef { parts, star };
    TypeName { name, modifiers, fields, array_bounds };
    TypedValue { type_oid, bytes };
}
choices! {
    Tree { 1 Expression(expr), 2 Statement(statement), }
    Identity {
        1 Object(oid), 2 Extension(name), 3 Entry(number), 4 Column { relation, position }, 5 Field(position),
        6 Constraint { table, oid },
    }
    Annotation {
        1 ImplicitCast(to), 2 AttributesOf(oid), 3 Using(columns), 4 Operators(oids), 5 ProcedureCall, 6 Casts(oids),
        7 AddedAttribute(oid),
    }
    IntervalField { 1 Year, 2 Month, 3 Day, 4 Hour, 5 Minute, 6 Second, }
}

// Expressions.
records! {
    Call { name, args, star, distinct, variadic, order_by, within_group, filter, over, sql_syntax };
    Argument { name, value };
    Window { base, partition_by, order_by, frame, pos };
    Frame { units, start, end, exclusion };
}
choices! {
    ExprKind {
        1 Literal(literal),
        2 Parameter(number),
        3 Column(column),
        4 Indirection { base, steps },
        5 Unary { op, operand },
        6 Binary { left, op, right },
        7 And(terms),
        8 Or(terms),
        9 Not(operand),
        10 Is { operand, test, negated },
        11 Distinct { left, right, negated },
        12 Between { operand, low, high, negated, symmetric },
        13 InList { operand, list, negated },
        14 InQuery { operand, query, negated },
        15 Like { operand, kind, pattern, escape, negated },
        16 QuantifiedArray { left, op, all, array },
        17 QuantifiedQuery { left, op, all, query },
        18 Cast { operand, to },
        19 Collate { operand, collation },
        20 Case { operand, branches, otherwise },
        21 Call(call),
        22 Special { form, args },
        23 Value { function, precision },
        24 Row { fields, explicit },
        25 Array(elements),
        26 ArrayQuery(query),
        27 Subquery(query),
        28 Exists(query),
        29 Default,
        30 CurrentOf(cursor),
        31 Json(call),
        32 Xml(call),
        33 Annotated { annotation, operand },
    }
    Literal { 1 Null, 2 Boolean(value), 3 Integer(value), 4 Numeric(digits), 5 String(text), 6 Bits(digits), 7 Value(value), }
    Step { 1 Field(name), 2 Star, 3 Index(index), 4 Slice(lower, upper), }
    Test { 1 Null, 2 True, 3 False, 4 Unknown, 5 Document, 6 Json { kind, unique_keys }, }
    JsonKind { 1 Value, 2 Array, 3 Object, 4 Scalar, }
    LikeKind { 1 Like, 2 ILike, 3 SimilarTo, }
    SpecialForm { 1 Coalesce, 2 Greatest, 3 Least, 4 NullIf, 5 Grouping, 6 MergeAction, }
    ValueFunction {
        1 CurrentDate, 2 CurrentTime, 3 CurrentTimestamp, 4 LocalTime, 5 LocalTimestamp, 6 CurrentRole, 7 CurrentUser,
        8 SessionUser, 9 User, 10 CurrentCatalog, 11 CurrentSchema, 12 SystemUser,
    }
    Over { 1 Named(name), 2 Window(window), }
    FrameUnits { 1 Rows, 2 Range, 3 Groups, }
    FrameBound { 1 UnboundedPreceding, 2 Preceding(offset), 3 CurrentRow, 4 Following(offset), 5 UnboundedFollowing, }
    FrameExclusion { 1 None, 2 CurrentRow, 3 Group, 4 Ties, }
}

// SQL/JSON and SQL/XML.
records! {
    JsonCall { function, args, query, passing, absent_on_null, unique_keys, returning, options, order_by, filter, over, table };
    JsonValue { expr, format_json };
    JsonReturning { type_name, format_json };
    JsonOptions { wrapper, omit_quotes, on_empty, on_error };
    JsonTablePath { path, name, columns };
    XmlCall { function, named, args };
    XmlNamed { value, name, is_implied };
    XmlColumn { name, type_name, path, default, not_null };
}
choices! {
    JsonFunction {
        1 Object, 2 Array, 3 ObjectAgg, 4 ArrayAgg, 5 Parse, 6 Scalar, 7 Serialize, 8 Exists, 9 Value, 10 Query, 11 Table,
    }
    JsonWrapper { 1 Without, 2 Conditional, 3 Unconditional, }
    JsonBehavior { 1 Error, 2 Null, 3 True, 4 False, 5 Unknown, 6 EmptyArray, 7 EmptyObject, 8 Default(value), }
    JsonColumn { 1 Ordinality(name), 2 Value { name, returning, exists, path, options }, 3 Nested(path), }
    XmlFunction {
        1 Concat,
        2 Element(name),
        3 Exists,
        4 Forest,
        5 Parse { is_document, preserves_whitespace },
        6 Instruction(name),
        7 Root { standalone },
        8 Serialize { is_document, to, indents },
        9 Table(columns),
    }
}

// Queries.
records! {
    Query { with, body, order_by, limit, with_ties, offset, locking, pos, origin };
    Select { distinct, targets, into, from, filter, group_by, group_distinct, having, windows };
    Target { expr, alias };
    SelectInto { name, persistence };
    OrderBy { expr, direction, nulls_first };
    Locking { strength, of, wait };
    With { recursive, ctes, pos };
    Cte { name, columns, materialized, body, search, cycle };
    SearchClause { breadth_first, columns, sequence };
    CycleClause { columns, mark, values, path };
    Alias { name, columns };
    TableSample { method, args, seed };
    FromFunctions { lateral, rows_from, functions, ordinality, alias, definitions };
    TypedColumn { name, type_name, collation };
    Join { left, kind, right, condition, alias };
}
choices! {
    QueryBody { 1 Select(select), 2 Values(rows), 3 SetOperation { op, all, left, right }, }
    SetOperator { 1 Union, 2 Intersect, 3 Except, }
    Persistence { 1 Permanent, 2 Temporary, 3 Unlogged, }
    Grouping { 1 Expr(key), 2 Empty, 3 Rollup(keys), 4 Cube(keys), 5 Sets(sets), }
    Direction { 1 Default, 2 Ascending, 3 Descending, 4 Using(op), }
    LockStrength { 1 KeyShare, 2 Share, 3 NoKeyUpdate, 4 Update, }
    LockWait { 1 Wait, 2 SkipLocked, 3 NoWait, }
    FromItem {
        1 Relation { relation, alias, sample },
        2 Subquery { lateral, query, alias, pos },
        3 Functions(functions),
        4 Join(join),
    }
    JoinKind { 1 Inner, 2 Left, 3 Right, 4 Full, }
    JoinCondition { 1 Cross, 2 Natural, 3 On(condition), 4 Using { columns, alias }, }
}

// Data changes.
records! {
    WriteTarget { relation, alias, origin };
    ColumnTarget { column, steps };
    Returning { old, new, targets };
    Insert { with, target, columns, overriding, source, on_conflict, returning };
    OnConflict { target, action, pos };
    ConflictKey { expr, collation, class };
    Update { with, target, assignments, from, filter, returning };
    Delete { with, target, using, filter, returning };
    Merge { with, target, source, condition, clauses, returning };
    MergeClause { when, condition, action };
}
choices! {
    Dml { 1 Query(query), 2 Insert(insert), 3 Update(update), 4 Delete(delete), 5 Merge(merge), }
    Assignment { 1 Single(target, value), 2 Multiple(targets, value), }
    Overriding { 1 System, 2 User, }
    ConflictTarget { 1 Keys { keys, predicate }, 2 Constraint(name), }
    ConflictAction { 1 Nothing, 2 Update { assignments, filter }, }
    MergeWhen { 1 Matched, 2 NotMatched, 3 NotMatchedBySource, }
    MergeAction { 1 Nothing, 2 Update(assignments), 3 Delete, 4 Insert { columns, overriding, values }, }
}
