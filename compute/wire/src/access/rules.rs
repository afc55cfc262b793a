//! Access rules in the syntax of PostgreSQL's `pg_hba.conf`, and the search for a client's rule.
//!
//! Syntax that is not implemented is an error of its line: a rule that was skipped or misread could admit a client.

use std::net::IpAddr;

use alluvium_base::error::SqlError;
use alluvium_types::functions::system::access::RuleEntry;
use ipnet::IpNet;

use super::rule_error::RuleError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Trust,
    Reject,
    Scram,
    /// MD5 for a role whose password is stored as an MD5 hash, and SCRAM for any other role.
    Md5,
    /// The password in clear text.
    Password,
    Certificate,
}

impl Method {
    const ALL: [Method; 6] =
        [Method::Trust, Method::Reject, Method::Scram, Method::Md5, Method::Password, Method::Certificate];

    pub(super) fn name(self) -> &'static str {
        match self {
            Method::Trust => "trust",
            Method::Reject => "reject",
            Method::Scram => "scram-sha-256",
            Method::Md5 => "md5",
            Method::Password => "password",
            Method::Certificate => "cert",
        }
    }
}

/// The option `clientcert`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientCheck {
    /// The certificate is from a trusted authority.
    Authority,
    /// The certificate is from a trusted authority, and its common name is the role's name.
    Full,
}

/// A word of a line.
#[derive(Debug, Default)]
struct Token {
    text: String,
    /// Whether the token begins with a quote, which turns a keyword into an ordinary name.
    is_quoted: bool,
}

impl Token {
    fn keyword(&self) -> &str {
        if self.is_quoted { "" } else { &self.text }
    }
}

/// A valid line of the access rules.
#[derive(Debug)]
pub(super) struct Rule {
    kind: String,
    databases: Vec<Token>,
    roles: Vec<Token>,
    /// The network that the rule applies to, or `None` for all addresses.
    network: Option<IpNet>,
    pub(super) method: Method,
    pub(super) client_check: Option<ClientCheck>,
    /// The method as written.
    method_name: String,
}

/// The facts that rules are matched against.
pub(super) struct Client<'a> {
    /// The client's canonical address. An IPv4 client of an IPv6 socket has its IPv4 address here.
    pub(super) address: IpAddr,
    pub(super) is_encrypted: bool,
    pub(super) user: &'a str,
    pub(super) database: &'a str,
}

/// The first rule that applies. `is_member` tells whether the client's role belongs to a group.
pub(super) fn first_match<'r>(
    rules: &'r [Rule],
    client: &Client<'_>,
    is_member: &dyn Fn(&str) -> Result<bool, SqlError>,
) -> Result<Option<&'r Rule>, SqlError> {
    let is_database = |token: &Token| match token.keyword() {
        "all" => Ok(true),
        "sameuser" => Ok(client.database == client.user),
        "samerole" | "samegroup" => is_member(client.database),
        // The keyword means physical replication. A logical replication connection is matched by its database.
        "replication" => Ok(false),
        _ => Ok(token.text == client.database),
    };
    let is_role = |token: &Token| match token.keyword().strip_prefix('+') {
        Some(group) => is_member(group),
        None => Ok(token.keyword() == "all" || token.text == client.user),
    };
    let any = |tokens: &[Token], matches: &dyn Fn(&Token) -> Result<bool, SqlError>| {
        tokens.iter().map(matches).find(|found| !matches!(found, Ok(false))).unwrap_or(Ok(false))
    };
    for rule in rules {
        let is_kind = match rule.kind.as_str() {
            "host" => true,
            "hostssl" => client.is_encrypted,
            "hostnossl" => !client.is_encrypted,
            // `local` is for Unix sockets, on which the server does not listen.
            _ => false,
        };
        if is_kind
            && rule.network.is_none_or(|network| network.contains(&client.address))
            && any(&rule.databases, &is_database)?
            && any(&rule.roles, &is_role)?
        {
            return Ok(Some(rule));
        }
    }
    Ok(None)
}

/// Each rule of a file or its error, with the number of its first line.
pub(super) fn parse(text: &str) -> Vec<(i32, Result<Rule, RuleError>)> {
    let mut lines = text.lines().zip(1..);
    let mut found = Vec::new();
    while let Some((line, number)) = lines.next() {
        let mut line = line.to_owned();
        while line.ends_with('\\') {
            line.pop();
            line.push_str(lines.next().map_or("", |(next, _)| next));
        }
        match fields(&line) {
            Ok(fields) if fields.is_empty() => {}
            fields => found.push((number, fields.and_then(rule))),
        }
    }
    found
}

/// The fields of a line, each a list of tokens.
fn fields(line: &str) -> Result<Vec<Vec<Token>>, RuleError> {
    let mut fields = Vec::<Vec<Token>>::new();
    let mut token = None::<Token>;
    let mut is_in_quotes = false;
    let mut follows_comma = false;
    let mut characters = line.chars().chain([' ']).peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_in_quotes && characters.next_if_eq(&'"').is_some() => {
                token.get_or_insert_default().text.push('"')
            }
            '"' => {
                token.get_or_insert(Token { text: String::new(), is_quoted: true });
                is_in_quotes = !is_in_quotes;
            }
            ' ' | '\t' | '\r' | ',' | '#' if !is_in_quotes => {
                if let Some(token) = token.take() {
                    match fields.last_mut().filter(|_| follows_comma) {
                        Some(field) => field.push(token),
                        None => fields.push(vec![token]),
                    }
                    follows_comma = character == ',';
                }
                if character == '#' {
                    break;
                }
            }
            other => token.get_or_insert_default().text.push(other),
        }
    }
    if is_in_quotes { Err(RuleError::UnterminatedQuote) } else { Ok(fields) }
}

type Fields = std::vec::IntoIter<Vec<Token>>;

fn single(fields: &mut Fields, what: &'static str) -> Result<String, RuleError> {
    let field = fields.next().ok_or(RuleError::MissingField { what })?;
    let [token] = <[Token; 1]>::try_from(field).map_err(|_| RuleError::MultipleValues { what })?;
    Ok(token.text)
}

fn names(fields: &mut Fields, what: &'static str) -> Result<Vec<Token>, RuleError> {
    let field = fields.next().ok_or(RuleError::MissingField { what })?;
    match field.iter().find(|token| token.keyword().starts_with('@') || token.text.starts_with('/')) {
        Some(token) => Err(RuleError::UnsupportedName { name: token.text.clone() }),
        None => Ok(field),
    }
}

fn network(fields: &mut Fields) -> Result<Option<IpNet>, RuleError> {
    let text = single(fields, "IP address specification")?;
    let (address, length) = text.split_once('/').map_or((&*text, None), |(address, length)| (address, Some(length)));
    let address: IpAddr = match address.parse() {
        Ok(address) => address,
        Err(_) if text == "all" => return Ok(None),
        Err(_) => {
            return Err(RuleError::InvalidAddress { text });
        }
    };
    if address != address.to_canonical() {
        return Err(RuleError::MappedAddress { text });
    }
    let network = match length {
        Some(length) => length.parse().ok().and_then(|length| IpNet::new(address, length).ok()),
        None => {
            let mask = single(fields, "netmask specification")?.parse::<IpAddr>().ok();
            let mask = mask.filter(|mask| mask.is_ipv4() == address.is_ipv4());
            mask.and_then(|mask| IpNet::with_netmask(address, mask).ok())
        }
    };
    network.map(Some).ok_or(RuleError::InvalidMask { text })
}

fn rule(fields: Vec<Vec<Token>>) -> Result<Rule, RuleError> {
    let mut fields = fields.into_iter();
    let kind = single(&mut fields, "connection type")?;
    if !["local", "host", "hostssl", "hostnossl"].contains(&kind.as_str()) {
        return Err(RuleError::InvalidConnectionType { kind });
    }
    let is_local = kind == "local";
    let is_encrypted = kind == "hostssl";
    let databases = names(&mut fields, "database specification")?;
    let roles = names(&mut fields, "role specification")?;
    let network = if is_local { None } else { network(&mut fields)? };
    let method_name = single(&mut fields, "authentication method")?;
    let method = match Method::ALL.into_iter().find(|method| method.name() == method_name) {
        Some(Method::Certificate) if !is_encrypted => {
            return Err(RuleError::CertificateWithoutTls);
        }
        Some(Method::Password) if !is_encrypted && !is_local => {
            return Err(RuleError::PasswordWithoutTls);
        }
        Some(method) => method,
        None if is_local && method_name == "peer" => Method::Reject,
        None if ["bsd", "gss", "ident", "ldap", "oauth", "pam", "radius", "sspi"].contains(&method_name.as_str()) => {
            return Err(RuleError::UnsupportedMethod { method_name });
        }
        None => return Err(RuleError::InvalidMethod { method_name }),
    };
    let mut client_check = (method == Method::Certificate).then_some(ClientCheck::Full);
    for option in fields.flatten() {
        client_check = Some(match option.text.split_once('=') {
            Some(("clientcert", _)) if !is_encrypted => {
                return Err(RuleError::ClientCheckWithoutTls);
            }
            Some(("clientcert", "verify-full")) => ClientCheck::Full,
            Some(("clientcert", "verify-ca")) if method != Method::Certificate => ClientCheck::Authority,
            Some(("clientcert", value)) => return Err(RuleError::InvalidClientCheck { value: value.to_owned() }),
            Some((name, _)) => return Err(RuleError::UnsupportedOption { name: name.to_owned() }),
            None => return Err(RuleError::MalformedOption { text: option.text }),
        });
    }
    Ok(Rule { kind, databases, roles, network, method, client_check, method_name })
}

impl Rule {
    /// Returns the rule's row in `pg_hba_file_rules`.
    pub(super) fn entry(&self, line_number: i32) -> RuleEntry {
        let texts = |tokens: &[Token]| tokens.iter().map(|token| token.text.clone()).collect();
        let address = self.network.map_or_else(|| "all".to_owned(), |network| network.addr().to_string());
        let option = self.client_check.map(|check| match check {
            ClientCheck::Authority => "clientcert=verify-ca".to_owned(),
            ClientCheck::Full => "clientcert=verify-full".to_owned(),
        });
        RuleEntry {
            file_name: None,
            line_number,
            kind: Some(self.kind.clone()),
            databases: texts(&self.databases),
            roles: texts(&self.roles),
            address: (self.kind != "local").then_some(address),
            netmask: self.network.map(|network| network.netmask().to_string()),
            method: Some(self.method_name.clone()),
            options: option.into_iter().collect(),
            error: None,
        }
    }
}
