"""The span of a message's transaction. It follows `trace.ts` of the TypeScript package."""

import sys
from collections.abc import Generator, Mapping
from contextlib import contextmanager

from .._consumer import ReceivedMessage
from .._message import trace_propagator
from .._transport import as_mapping, is_bus_event
from .logs import error_type


@contextmanager
def in_trace_of(message: ReceivedMessage, record: object, consumer: str) -> Generator[None]:
    """Opens a span in the message's trace, which links to the caller's span. Without that trace or OpenTelemetry, it does nothing."""
    if "opentelemetry.trace" not in sys.modules or "traceparent" not in message.attributes:
        yield
        return
    from opentelemetry import context, trace

    parent = trace_propagator().extract(message.attributes, context.get_current())
    caller, sender = trace.get_current_span().get_span_context(), trace.get_current_span(parent).get_span_context()
    if caller.trace_id == sender.trace_id:  # An instrumented poller has opened its own span there, or the traceparent is invalid.
        yield
        return

    links = [trace.Link(caller)] if caller.is_valid else []
    tracer = trace.get_tracer("outbox-relay-client")
    span = tracer.start_span(f"process {consumer}", parent, trace.SpanKind.CONSUMER, _attributes(message, record, consumer), links)
    # Without an SDK, the span may have no ids. The handler's messages must still carry the trace.
    token = context.attach(trace.set_span_in_context(span, parent) if span.get_span_context().is_valid else parent)
    try:
        yield
    except BaseException as error:
        span.set_attribute("error.type", error_type(error))
        span.set_status(trace.Status(trace.StatusCode.ERROR))  # The error's text may quote the payload.
        raise
    finally:
        context.detach(token)
        span.end()


def _attributes(message: ReceivedMessage, record: object, consumer: str) -> dict[str, str]:
    attributes = {
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.consumer.group.name": consumer,
        "messaging.message.id": str(message.message_id),
    }
    if system := _system_of(record):
        attributes["messaging.system"] = system
    return attributes


def _system_of(record: object) -> str | None:
    """The service that delivered the record. A message that was read earlier doesn't show it."""
    given = as_mapping(record)
    if not isinstance(given, Mapping):
        return None
    if is_bus_event(given):
        return "aws.eventbridge"
    if "Sns" in given:
        return "aws.sns"
    return "aws_sqs" if "body" in given or "Body" in given else None
