"""What an order is, for both Python examples, and what each of them is asked to do. `check` verifies what became of it."""

import os
import uuid
from dataclasses import dataclass, field, replace


class Declined(Exception):
    """The customer can't pay."""


@dataclass(frozen=True)
class Order:
    customer: str
    cents: int
    # Made once by the application, not by each try to place the order.
    id: uuid.UUID = field(default_factory=uuid.uuid4)

    def event(self) -> dict[str, object]:
        return {"order_id": self.id, "customer": self.customer, "cents": self.cents}

    def charge(self) -> None:
        """The last step of placing an order, and one that can fail."""
        if self.cents > 100_000:
            raise Declined


def database_url() -> str:
    return os.environ["DATABASE_URL"]


def run(place) -> None:
    """Places an order twice and has another one declined; prints the ids of both."""
    order = Order("Zoë \"½\" O'Neill", 1250)
    if "SHOP_ONLY_DECLINED" not in os.environ:
        place(order)
        place(order)  # Again, as after a COMMIT whose answer was lost: nothing is there twice.

    dear = replace(order, id=uuid.uuid4(), cents=125_000)
    try:
        place(dear)
    except Declined:
        print(order.id, dear.id)
    else:
        raise SystemExit("an order that costs too much was placed")
