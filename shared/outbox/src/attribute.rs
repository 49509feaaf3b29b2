//! A message attribute as SQS and SNS carry it. `entry.rs` decides which attributes a message gets.

/// Starts the value of a `Binary` attribute, because [`AttributeType`] is released and can't grow.
/// No other value has this character, and AWS would refuse it.
const BINARY_MARK: char = '\0';

/// A message attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// Its name.
    pub name: String,
    /// Its data type.
    pub data_type: AttributeType,
    /// Its value as text. If the destination has the option `binary_headers`, use
    /// [`text`](Self::text) instead.
    pub value: String,
}

/// The data types that the relay sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttributeType {
    /// A JSON string of the headers, and all of the relay's own attributes.
    String,
    /// A JSON number of the headers, so that numeric filter policies match.
    Number,
}

impl AttributeType {
    /// The type's name on the wire.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::String => "String",
            Self::Number => "Number",
        }
    }
}

impl Attribute {
    pub(crate) fn string(name: &str, value: impl Into<String>) -> Self {
        Self { name: name.to_owned(), data_type: AttributeType::String, value: value.into() }
    }

    pub(crate) fn make_binary(&mut self) {
        self.value.insert(0, BINARY_MARK);
    }

    /// Whether it is sent with the type `Binary`, as the UTF-8 bytes of its [`text`](Self::text).
    pub fn is_binary(&self) -> bool {
        self.value.starts_with(BINARY_MARK)
    }

    /// Its value, whatever its type.
    pub fn text(&self) -> &str {
        self.value.strip_prefix(BINARY_MARK).unwrap_or(&self.value)
    }

    /// Its type's name on the wire: `String`, `Number` or `Binary`.
    pub fn type_name(&self) -> &'static str {
        if self.is_binary() { "Binary" } else { self.data_type.as_str() }
    }

    /// Name, type and value count, as SQS and SNS document it.
    pub(crate) fn bytes(&self) -> usize {
        self.name.len() + self.type_name().len() + self.text().len()
    }
}
