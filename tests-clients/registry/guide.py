"""Follows docs/schemas.md word for word, as ../operations/tutorial.py describes."""

import re

from api import HERE
from guides import Section
from namespaces import enter_own_network
from nodes import Cluster, expect, run
from tutorial import Reader

PAGE = "schemas.md"


def the_guide_works_word_for_word(cluster: Cluster) -> None:
    reader = Reader(cluster)
    for heading in re.findall(r"^#+ (.*)", (HERE.parents[1] / "docs" / PAGE).read_text(), re.MULTILINE):
        reader.follow(Section(PAGE, heading))
    expect("skip-ids" in reader.last_command, "the page has not been followed to its last command")


if __name__ == "__main__":
    enter_own_network()
    run(the_guide_works_word_for_word)
