# SPDX-License-Identifier: Apache-2.0
"""The failures of test_failures.py, in Python."""
import time

import weft


def show(call, *arguments, **keywords):
    try:
        print("ok", call(*arguments, **keywords))
    except weft.Error as error:
        print(error.name, error.strerror)


def publish(topic):
    publisher = node.publisher(topic)
    publisher.wait_for_subscribers()
    publisher.publish(b"x")
    return publisher


node = weft.Node()
show(node.publisher, "a b")
show(node.publisher, "t", history=5000)
show(node.subscribe, "t", depth=5000)
show(node.replay, "t", cursor="?")
show(publish("stalled").flush, timeout=0.01)
show(publish("flush").flush)
closing = publish("close")
while closing.subscribers:
    time.sleep(0.001)
show(closing.close)
publish("stop").close()
publish("done")
show(node.close)
