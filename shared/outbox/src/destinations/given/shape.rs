//! Reads the options that name attributes.

use super::Given;
use crate::shape::{SubjectFrom, name_problem};
use crate::target::TargetError;

impl Given {
    pub(super) fn type_attribute(&self) -> Result<Option<String>, TargetError> {
        let Some(problem) = self.type_attribute.as_deref().and_then(name_problem) else {
            return Ok(self.type_attribute.clone());
        };
        let problem = format!("set to a type_attribute that {problem}");
        let allowed = "an attribute's name for a queue or topic, for example \"type_attribute\": \"eventType\"";
        Err(TargetError::new(self.target.trim(), &problem, allowed))
    }

    pub(super) fn subject_from(&self) -> Result<Option<SubjectFrom>, TargetError> {
        let Some(given) = &self.subject_from else { return Ok(None) };
        let problem = match given.strip_prefix("header:") {
            None if given == "type" => return Ok(Some(SubjectFrom::Type)),
            None => "set to an invalid subject_from".to_owned(),
            Some(name) => match name_problem(name) {
                None => return Ok(Some(SubjectFrom::Header(name.to_owned()))),
                Some(problem) => format!("set to a subject_from whose header name {problem}"),
            },
        };
        let allowed = "\"type\" or \"header:NAME\" for a topic, for example \"subject_from\": \"header:subject\"";
        Err(TargetError::new(self.target.trim(), &problem, allowed))
    }

    pub(super) fn binary_headers(&self) -> Result<Option<Vec<String>>, TargetError> {
        let mut names = self.binary_headers.iter().flatten();
        let Some(problem) = names.find_map(|name| name_problem(name)) else {
            return Ok(self.binary_headers.clone());
        };
        let problem = format!("set to binary_headers with a name that {problem}");
        let allowed =
            "names of headers for a queue or topic, for example \"binary_headers\": [\"_datadog\"]";
        Err(TargetError::new(self.target.trim(), &problem, allowed))
    }
}
