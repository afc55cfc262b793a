//! [`RuleError`]: the faults in a line of the file of access rules.

/// The reason why a line is not a valid access rule. `pg_hba_file_rules` shows its text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RuleError {
    #[error("unterminated quoted string")]
    UnterminatedQuote,
    #[error("end-of-line before {what}")]
    MissingField { what: &'static str },
    #[error("multiple values specified for {what}")]
    MultipleValues { what: &'static str },
    #[error("invalid connection type \"{kind}\"")]
    InvalidConnectionType { kind: String },
    #[error("included files and regular expressions are not supported: \"{name}\"")]
    UnsupportedName { name: String },
    #[error("invalid IP address \"{text}\": host names, samehost and samenet are not supported")]
    InvalidAddress { text: String },
    #[error("invalid IP address \"{text}\": write an IPv4 address in its own form")]
    MappedAddress { text: String },
    #[error("invalid CIDR mask in address \"{text}\"")]
    InvalidMask { text: String },
    #[error("invalid authentication method \"{method_name}\"")]
    InvalidMethod { method_name: String },
    #[error("authentication method \"{method_name}\" is not supported: use scram-sha-256 or cert")]
    UnsupportedMethod { method_name: String },
    #[error("cert authentication is only supported on hostssl connections")]
    CertificateWithoutTls,
    #[error("password authentication is only supported on hostssl connections")]
    PasswordWithoutTls,
    #[error("clientcert can only be configured for \"hostssl\" rows")]
    ClientCheckWithoutTls,
    #[error("invalid value for clientcert: \"{value}\"")]
    InvalidClientCheck { value: String },
    #[error("authentication option \"{name}\" is not supported")]
    UnsupportedOption { name: String },
    #[error("authentication option not in name=value format: {text}")]
    MalformedOption { text: String },
}
