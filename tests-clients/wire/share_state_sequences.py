"""Random requests to the share coordinator: leaders of partitions read and write states and are replaced, groups begin anew, batches
overlap, epochs are old or wrong. The coordinator moves in between.

Played by the suite `wire-share-states`, whose coordinator writes a whole state after every third change.
"""

import time

import moving
from connection import attempts
from scenes import SOME_ID, create
from share_scenes import LOADS, id_of, until_coordinated

TOPIC = "sst"
PARTITIONS = 2


class ShareStates(moving.Sequence):
    """One group, with the requests of its partitions' leaders and of the group coordinator."""

    topic_id = None

    def __init__(self, seed):
        super().__init__(seed)
        self.group = f"sst-{seed}"
        self.state_epoch, self.leader_epoch, self.start = 0, 0, 0

    def play(self):
        (self.random.choice(self.STEPS) if self.step else ShareStates.initialize)(self)

    def ask(self, what, api, version, **partition):
        index = self.pick(*[0] * 20, 1, 1, PARTITIONS, -1)
        topic = SOME_ID if self.is_one_in(30) else self.topic_id
        body = {"groupId": self.group, "topics": [{"topicId": topic, "partitions": [{"partition": index} | partition]}]}
        with self.scene.connect() as connection:
            for _ in attempts():
                answer = connection.ask(api, version, body)
                [result] = answer["results"][0]["partitions"]
                if result["errorCode"] not in LOADS:
                    break
                time.sleep(0.005)
        self.note(f"{what}{'' if index == 0 else f' of {index}'} v{version}", result)
        return result["errorCode"] == 0 and index == 0

    def near(self, epoch):
        """Mostly the epoch itself, at times one beside it."""
        return epoch + self.pick(*[0] * 8, 1, -1)

    def initialize(self):
        epoch, start = self.near(self.state_epoch + self.pick(0, 1)), self.pick(-1, 0, 0, 7)
        if self.ask(f"begins in epoch {epoch} at {start}", "InitializeShareGroupState", 0, stateEpoch=epoch, startOffset=start):
            self.state_epoch, self.leader_epoch, self.start = epoch, 0, max(start, 0)

    def read(self):
        epoch = self.near(self.leader_epoch + self.pick(0, 0, 1))
        if self.ask(f"read by leader {epoch}", "ReadShareGroupState", 0, leaderEpoch=epoch):
            self.leader_epoch = epoch

    def write(self):
        state, leader, start = self.near(self.state_epoch), self.near(self.leader_epoch), self.start + self.pick(0, 0, 0, 2, 5, -3, -30)
        batches = [self.batch() for _ in range(self.pick(0, 1, 1, 2, 3))]
        version = self.pick(0, 1, 1)
        more = {"deliveryCompleteCount": self.pick(-1, 0, 1, 4)} if version else {}
        written = " ".join(f"{one['firstOffset']}-{one['lastOffset']}:{one['deliveryState']}x{one['deliveryCount']}" for one in batches)
        if self.ask(f"written by {state}/{leader} from {start}: {written}", "WriteShareGroupState", version,
                    stateEpoch=state, leaderEpoch=leader, startOffset=start, stateBatches=batches, **more):
            self.start = max(self.start, start)

    def batch(self):
        first = self.start + self.random.randrange(-2, 20)
        return {"firstOffset": first, "lastOffset": first + self.random.randrange(8), "deliveryState": self.pick(0, 0, 2, 2, 4),
                "deliveryCount": self.pick(1, 1, 2, 3)}

    def summarize(self):
        self.ask("summary", "ReadShareGroupStateSummary", self.pick(0, 1, 1), leaderEpoch=self.pick(0, self.leader_epoch))

    def delete(self):
        if self.ask("deleted", "DeleteShareGroupState", 0):
            self.start = 0

    STEPS = [initialize, initialize, read, read, read, read, read, write, write, write, write, write, write, write, write, summarize, summarize, delete]


def prepare(scene):
    if ShareStates.topic_id is None:
        create(scene, TOPIC, PARTITIONS)
        ShareStates.topic_id = id_of(scene, TOPIC)
    until_coordinated(scene, "sst-1", ShareStates.topic_id, (0,))


SCENES = moving.scenes("share_states", ShareStates, prepare)
