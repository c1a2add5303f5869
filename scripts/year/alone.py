"""The classifier's calendar alone: no payments, and none of the firm's events."""

from .common import DAY, HOUR
from .schedule import HOURS, Year

# Twelve months of five days. Jobs take most of the time, and their number follows the days.
DAYS_MIN = 60


class ClassifierYear(Year):
    CLASSIFIER_DAYS_MIN = DAYS_MIN
    SUCCESS = "the classifier has missed no target"

    def plan_payments(self) -> None:
        pass

    def set_up_payments(self) -> None:
        pass

    def run(self, pause_day: int | None) -> bool:
        assert self.classifier

        while self.day < self.days:
            midnight = self.start + self.day * DAY
            self.advance(1)

            for hour in HOURS:
                self.classifier.send_businesses(self.day, midnight + hour * HOUR)
                self.cluster.catch_up(midnight + hour * HOUR)
                self.tend_classifier(hour)

        self.classifier.judge()
        self.attempt(self.classifier.check)
        return True
