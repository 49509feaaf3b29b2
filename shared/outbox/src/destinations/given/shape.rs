//! Reads the options of a [`Shape`], and refuses those that the target can't follow.

use super::Given;
use crate::destination::OnDead;
use crate::shape::{Detail, Shape, SubjectFrom, name_problem};
use crate::target::{Target, TargetError};

impl Given {
    pub(super) fn shape(&self, target: &Target) -> Result<Shape, TargetError> {
        Ok(Shape {
            detail: self.detail(target)?,
            type_attribute: self.type_attribute(target)?,
            subject_from: self.subject_from(target)?,
            binary_headers: self.binary_headers(target)?,
            group_is_label: self.group_is_label(target)?,
        })
    }

    fn detail(&self, target: &Target) -> Result<Detail, TargetError> {
        if self.detail.is_none() || target.bus().is_some() {
            return Ok(self.detail.unwrap_or(Detail::Wrapped));
        }
        let problem = "not an event bus, so it takes no detail";
        let allowed = "detail only for an event bus, for example \"detail\": \"payload\"";
        Err(TargetError::new(self.target.trim(), problem, allowed))
    }

    fn type_attribute(&self, target: &Target) -> Result<Option<String>, TargetError> {
        let Some(name) = &self.type_attribute else { return Ok(None) };
        let problem = if target.bus().is_some() {
            "an event bus, which has a detail-type and takes no type_attribute".to_owned()
        } else if let Some(problem) = name_problem(name) {
            format!("set to a type_attribute that {problem}")
        } else {
            return Ok(Some(name.clone()));
        };
        let allowed = "an attribute's name for a queue or topic, for example \"type_attribute\": \"eventType\"";
        Err(TargetError::new(self.target.trim(), &problem, allowed))
    }

    fn subject_from(&self, target: &Target) -> Result<Option<SubjectFrom>, TargetError> {
        let Some(given) = &self.subject_from else { return Ok(None) };
        let problem = match given.strip_prefix("header:") {
            _ if !target.is_topic() => "not a topic, so it takes no subject_from".to_owned(),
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

    fn binary_headers(&self, target: &Target) -> Result<Vec<String>, TargetError> {
        let Some(names) = &self.binary_headers else { return Ok(Vec::new()) };
        let problem = if target.bus().is_some() {
            "an event bus, which has no attributes and takes no binary_headers".to_owned()
        } else if let Some(problem) = names.iter().find_map(|name| name_problem(name)) {
            format!("set to binary_headers with a name that {problem}")
        } else {
            return Ok(names.clone());
        };
        let allowed =
            "names of headers for a queue or topic, for example \"binary_headers\": [\"_datadog\"]";
        Err(TargetError::new(self.target.trim(), &problem, allowed))
    }

    fn group_is_label(&self, target: &Target) -> Result<bool, TargetError> {
        if self.ordered_groups != Some(false) {
            return Ok(false);
        }
        let problem = if target.is_fifo() {
            "FIFO, so ordered_groups can't be false"
        } else if !self.fair {
            "not set to be fair, so ordered_groups can't be false"
        } else if self.on_dead == OnDead::Hold {
            "set to hold a group at a dead message, so ordered_groups can't be false"
        } else {
            return Ok(true);
        };
        let allowed = "a standard queue or topic without \"on_dead\": \"hold\", for example with \
                       \"fair\": true, \"ordered_groups\": false";
        Err(TargetError::new(self.target.trim(), problem, allowed))
    }
}
