//! A message attribute as SQS and SNS carry it. `entry.rs` decides which attributes a message gets.

/// A message attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// Its name.
    pub name: String,
    /// Its data type.
    pub data_type: AttributeType,
    /// Its value as text.
    pub value: String,
}

/// The data types that the relay sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttributeType {
    /// A JSON string of the headers, or one of the relay's own attributes.
    String,
    /// A JSON number of the headers, so that numeric filter policies match.
    Number,
    /// The UTF-8 bytes of a text: of a header that the option `binary_headers` names, or of a value
    /// that a topic's filters can't read.
    Binary,
}

impl AttributeType {
    /// The type's name on the wire.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::String => "String",
            Self::Number => "Number",
            Self::Binary => "Binary",
        }
    }
}

impl Attribute {
    pub(crate) fn string(name: &str, value: impl Into<String>) -> Self {
        Self { name: name.to_owned(), data_type: AttributeType::String, value: value.into() }
    }

    /// Whether the text has a character that JSON escapes. In a `String` attribute, that can make
    /// SNS drop the message for every subscription that filters on attributes.
    pub fn is_unreadable_for_filters(text: &str) -> bool {
        text.contains(|c: char| c == '"' || c == '\\' || c.is_control())
    }

    /// Name, type and value count, as SQS and SNS document it.
    pub(crate) fn bytes(&self) -> usize {
        self.name.len() + self.data_type.as_str().len() + self.value.len()
    }
}
