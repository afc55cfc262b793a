//! The names in a client's X.509 certificate (RFC 5280, section 4.1), which rustls has verified.

use std::fmt::Write;

use alluvium_base::connection::ClientCertificate;
use alluvium_base::scram::element;

/// The tag of the optional field `version`.
const VERSION_TAG: u8 = 0xA0;
/// The tags of UTF8String, PrintableString and IA5String.
const UTF8_STRINGS: [u8; 3] = [0x0C, 0x13, 0x16];
/// Attribute types, by the contents of their OIDs.
const ATTRIBUTES: [(&[u8], &str); 10] = [
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 5], "serialNumber"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 9, 1], "emailAddress"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xF2, 0x2C, 0x64, 1, 1], "UID"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xF2, 0x2C, 0x64, 1, 25], "DC"),
];

/// Reads a certificate in DER; `None` if it is malformed.
pub fn names(der: &[u8]) -> Option<ClientCertificate> {
    let (mut rest, _) = element(element(der)?.0)?;
    if rest.first() == Some(&VERSION_TAG) {
        rest = element(rest)?.1;
    }
    let mut next = || {
        let (contents, after) = element(rest)?;
        rest = after;
        Some(contents)
    };
    let serial = next()?;
    let _signature = next()?;
    let issuer = next()?;
    let _validity = next()?;
    let subject = next()?;
    let subject = attributes(subject)?;
    let issuer = attributes(issuer)?;
    let mut common_names = subject.iter().filter(|(kind, _)| kind == "CN");
    // With two, the authority and this server might each go by another.
    let common_name = common_names.next().filter(|_| common_names.next().is_none()).and_then(|(_, value)| *value);
    Some(ClientCertificate {
        subject: shown(&subject),
        distinguished_name: distinguished_name(&subject),
        common_name: common_name.map(str::to_owned),
        issuer: shown(&issuer),
        serial: serial.to_vec(),
    })
}

/// The attributes of a distinguished name. A value that is not in UTF-8, or has a NUL, is `None`.
fn attributes(mut name: &[u8]) -> Option<Vec<(String, Option<&str>)>> {
    let mut found = Vec::new();
    while !name.is_empty() {
        let mut set;
        (set, name) = element(name)?;
        while !set.is_empty() {
            let attribute;
            (attribute, set) = element(set)?;
            let (oid, value) = element(attribute)?;
            let known = ATTRIBUTES.iter().find(|(known, _)| *known == oid);
            let text = std::str::from_utf8(element(value)?.0).ok();
            let text = text.filter(|text| UTF8_STRINGS.contains(&value[0]) && !text.contains('\0'));
            found.push((known.map_or_else(|| dotted(oid), |(_, kind)| (*kind).to_owned()), text));
        }
    }
    Some(found)
}

fn dotted(oid: &[u8]) -> String {
    let arcs = oid.split_inclusive(|byte| byte & 0x80 == 0);
    let mut arcs = arcs.map(|digits| digits.iter().fold(0_u128, |sum, digit| (sum << 7) | u128::from(digit & 0x7F)));
    // The first number holds two arcs.
    let joint = arcs.next().unwrap_or_default();
    let first = (joint / 40).min(2);
    arcs.fold(format!("{first}.{}", joint - 40 * first), |text, arc| format!("{text}.{arc}"))
}

/// Writes a name in the form of RFC 2253. Its escapes keep a value from passing for several attributes.
fn distinguished_name(attributes: &[(String, Option<&str>)]) -> String {
    let parts = attributes.iter().rev().map(|(kind, value)| {
        let value = value.unwrap_or("?");
        let escaped = value.bytes().enumerate().map(|(at, byte)| match char::from(byte) {
            special @ (',' | '+' | '"' | '\\' | '<' | '>' | ';') => format!("\\{special}"),
            first @ ('#' | ' ') if at == 0 => format!("\\{first}"),
            ' ' if at + 1 == value.len() => "\\ ".to_owned(),
            plain @ ' '..='~' => plain.to_string(),
            _ => format!("\\{byte:02X}"),
        });
        format!("{kind}={}", escaped.collect::<String>())
    });
    parts.collect::<Vec<_>>().join(",")
}

fn shown(attributes: &[(String, Option<&str>)]) -> String {
    let mut text = String::new();
    for (kind, value) in attributes {
        write!(text, "/{kind}={}", value.unwrap_or("?")).expect("writing to a String cannot fail");
    }
    text
}
