//! A writer of Thrift's compact protocol, in which Parquet has its metadata. It can replace any one number by a false one.

/// A value of Thrift.
pub(super) enum Value {
    I32(u64),
    I64(u64),
    Text(String),
    /// Items of one type, each with the number of its repetitions.
    List(Vec<(Value, u64)>),
    /// Fields in ascending order, each with its number and its name.
    Struct(Vec<(u8, &'static str, Value)>),
    /// Structs within each other, to this depth.
    NestedStructs(u64),
    /// Lists within each other, to this depth.
    NestedLists(u64),
}

const LIST: u8 = 9;
const STRUCT: u8 = 12;

impl Value {
    fn type_code(&self) -> u8 {
        match self {
            Value::I32(_) => 5,
            Value::I64(_) => 6,
            Value::Text(_) => 8,
            Value::List(_) | Value::NestedLists(_) => LIST,
            Value::Struct(_) | Value::NestedStructs(_) => STRUCT,
        }
    }
}

/// A false number, and the position of the number that it replaces among all that are written.
#[derive(Clone, Copy)]
pub(super) struct Lie {
    pub(super) position: u64,
    pub(super) number: i64,
}

/// Encodes the values of one file. Integers and the lengths of lists and texts all count as numbers.
#[derive(Default)]
pub(super) struct Writer {
    lie: Option<Lie>,
    /// The count of the numbers so far.
    pub(super) numbers: u64,
    /// The description of the lie, once it is written.
    pub(super) told_lie: Option<String>,
}

impl Writer {
    pub(super) fn with(lie: Lie) -> Writer {
        Writer { lie: Some(lie), ..Writer::default() }
    }

    /// The number to write in place of a true one.
    pub(super) fn number(&mut self, name: &str, truth: u64) -> i64 {
        let lie = self.lie.filter(|lie| lie.position == self.numbers);
        self.numbers += 1;
        let Some(lie) = lie else { return truth as i64 };
        self.told_lie = Some(format!("{name} is {} in place of {truth}", lie.number));
        lie.number
    }

    /// The bytes of a value. The name is that of its field.
    pub(super) fn encode(&mut self, name: &str, value: &Value) -> Vec<u8> {
        match value {
            Value::I32(number) | Value::I64(number) => zigzag(self.number(name, *number)),
            Value::Text(text) => [self.length(name, text.len() as u64), text.clone().into_bytes()].concat(),
            Value::List(items) => {
                let mut bytes = vec![0xf0 | items.first().map_or(STRUCT, |(item, _)| item.type_code())];
                bytes.extend(self.length(name, items.iter().map(|(_, times)| times).sum()));
                for (item, times) in items.iter().filter(|(_, times)| *times > 0) {
                    bytes.append(&mut self.encode(name, item).repeat(*times as usize));
                }
                bytes
            }
            Value::Struct(fields) => {
                let mut bytes = Vec::new();
                let mut previous = 0;
                for (number, name, field) in fields {
                    assert!((1..16).contains(&(number - previous)), "field {number} follows field {previous}");
                    bytes.push((number - previous) << 4 | field.type_code());
                    bytes.append(&mut self.encode(name, field));
                    previous = *number;
                }
                bytes.push(0);
                bytes
            }
            Value::NestedStructs(depth) => {
                [vec![0x10 | STRUCT; *depth as usize], vec![0; *depth as usize + 1]].concat()
            }
            Value::NestedLists(depth) => [vec![0x10 | LIST; *depth as usize], vec![STRUCT]].concat(),
        }
    }

    fn length(&mut self, name: &str, truth: u64) -> Vec<u8> {
        varint(self.number(&format!("the length of {name}"), truth) as u64)
    }
}

/// An unsigned number in groups of seven bits.
pub(super) fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// A signed number, with its sign in the lowest bit.
pub(super) fn zigzag(number: i64) -> Vec<u8> {
    varint(((number << 1) ^ (number >> 63)) as u64)
}
