"""The state of the slots of stored objects."""

from collections import Counter

from harness.wait import until

# Slots that a write did not wait for are completed afterwards.
COMPLETE_SECONDS = 120


def wait_for_all_slots(store, bucket, keys):
    """Waits until `ashlar explain` shows every slot of every object as ok."""
    left = list(keys)

    def first_incomplete():
        while left:
            chunks = store.cli("explain", bucket, left[-1])["chunks"]
            if states := Counter(slot["state"] for chunk in chunks for slot in chunk["slots"] if slot["state"] != "ok"):
                return left[-1], states
            left.pop()
        return None

    until(f"every slot in {bucket} to be ok", first_incomplete, COMPLETE_SECONDS, equals=None, interval=0.2)
