"""Parses the Prometheus text format as Synod writes it."""
import dataclasses
import re

_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


@dataclasses.dataclass
class Family:
    help: str
    type: str = ""
    # Pairs of labels and value. The value of a histogram is its count.
    samples: list = dataclasses.field(default_factory=list)

    def label_names(self):
        return sorted({name for labels, _ in self.samples for name in labels})

    def sum(self, **selector):
        """Returns the sum of the samples that have the given labels."""
        return sum(value for labels, value in self.samples if selector.items() <= labels.items())


def parse(text):
    """Returns the metric families by name."""
    families = {}
    for line in text.splitlines():
        if line.startswith("# HELP "):
            _, _, name, description = line.split(" ", 3)
            family = families[name] = Family(description)
        elif line.startswith("# TYPE "):
            family.type = line.split()[-1]
        elif line.partition("{")[0].partition(" ")[0] in (name, f"{name}_count"):
            series, value = line.rsplit(" ", 1)
            family.samples.append((dict(_LABEL.findall(series)), float(value)))
    return families
