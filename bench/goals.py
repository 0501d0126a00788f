"""Measured figures with a goal, which is only reported, and a bound, which must hold.

See "Goals and bounds" in docs/performance.md.
"""

import operator
from dataclasses import dataclass
from typing import Literal

COMPARISONS = {">=": operator.ge, "<=": operator.le, "<": operator.lt}


@dataclass(frozen=True)
class Figure:
    """A value that should be `sign` the goal. Without a bound of its own, the goal is the bound."""

    # Has no spaces.
    name: str
    value: float
    sign: Literal[">=", "<=", "<"]
    goal: float
    bound: float | None = None

    @property
    def limit(self) -> float:
        return self.goal if self.bound is None else self.bound

    def holds(self) -> bool:
        return self._is_within(self.limit)

    def goal_line(self) -> str:
        """The line that the Rust benchmarks print."""
        verdict = "met" if self._is_within(self.goal) else "missed"
        return f"ratio {self.name} {self.value:.3f} goal {self.sign}{self.goal:g} {verdict}"

    def line(self) -> str:
        return f"{self.goal_line()} bound {self.sign}{self.limit:g} {'held' if self.holds() else 'broken'}"

    def _is_within(self, limit: float) -> bool:
        return bool(COMPARISONS[self.sign](self.value, limit))
