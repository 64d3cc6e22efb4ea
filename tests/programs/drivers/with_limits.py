"""The three strategies of `limits`, alternately, with a window that no run outlasts."""

import driver
from limits import RateLimitItemPerDay, storage, strategies

store = storage.storage_from_string(driver.URL)
limiters = [
    strategies.FixedWindowRateLimiter(store),
    strategies.MovingWindowRateLimiter(store),
    strategies.SlidingWindowCounterRateLimiter(store),
]


def ask(user, limit):
    # The tag gives the keys one primary, which is the node that faults hit.
    return limiters[user % len(limiters)].hit(RateLimitItemPerDay(limit), "{limits}", str(user))


driver.main(ask)
