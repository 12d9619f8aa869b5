"""Edits the areas of a job while it starts."""

import threading

from counting_proxy import CountingProxy


def replace(file, text):
    """Writes a file in one step."""
    new = file.with_suffix(".new")
    new.write_text(text)
    new.replace(file)


class LateEdit(CountingProxy):
    """Passes some requests of a job to the broker, and replaces a file before the next. The job has read it by then."""

    def __init__(self, broker, requests, file, text):
        super().__init__(broker)
        self.left, self.file, self.text = requests, file, text
        self.lock = threading.Lock()
        self.is_done = False

    def passed(self, frame, is_request):
        with self.lock:
            self.left -= is_request
            if self.left < 0 and not self.is_done:
                replace(self.file, self.text)
                self.is_done = True
        return frame
