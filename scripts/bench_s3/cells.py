"""The cells of the comparison, their samples, and the table."""

from dataclasses import dataclass, field
from statistics import median

KIB, MIB = 1 << 10, 1 << 20
# Objects that the GETs of each size read. No number is a multiple of 3, so every node is asked for every object.
READ_SETS = {4 * KIB: 256, 128 * KIB: 128, MIB: 64, 64 * MIB: 2}


def size_text(size: int) -> str:
    return f"{size // MIB} MiB" if size >= MIB else f"{size // KIB} KiB"


@dataclass(frozen=True)
class Cell:
    operation: str
    size: int
    clients: int

    @property
    def writes(self) -> bool:
        return self.operation in ("put", "upload")

    @property
    def name(self) -> str:
        size = size_text(self.size).replace(" ", "")[:-2].lower()
        return f"{self.operation}-{size}-{self.clients}" if self.operation in ("get", "put") else self.operation


SMALL = [(size, clients) for size in (4 * KIB, 128 * KIB, MIB) for clients in (1, 64)]
LARGE_PUT = Cell("put", 64 * MIB, 4)
UPLOAD = Cell("upload", 1024 * MIB, 1)
# The writes come last, because they may fill the space. The stores then start again without any object.
CELLS = [
    *(Cell("get", size, clients) for size, clients in SMALL),
    Cell("get", 64 * MIB, 1),
    Cell("list", 0, 1),
    *(Cell("put", size, clients) for size, clients in SMALL),
    LARGE_PUT,
    UPLOAD,
]


@dataclass(frozen=True)
class Sample:
    """One measurement. Processor times and counts are those of one request."""

    rate: float
    p50_millis: float
    p99_millis: float
    cpu_millis: float = 0
    flushes: float = 0
    entries: float = 0
    read_bytes: float = 0
    written_bytes: float = 0
    complete_seconds: float = 0
    after_seconds: float = 0
    # Seconds for one request, with the work after the answers.
    whole_seconds: float = 0
    client_cpu_millis: float = 0
    others_cores: float = 0


@dataclass
class Row:
    """All rounds of one store in one cell."""

    samples: list[Sample] = field(default_factory=list)
    notes: set[str] = field(default_factory=set)
    failure: str = ""

    def median(self, figure: str) -> float:
        return float(median(getattr(sample, figure) for sample in self.samples))


def number(value: float) -> str:
    """Returns a number with at least three digits."""
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2 if value >= 1 else 3}f}"


LEGEND = """\
# /s, MB/s: requests with a right answer, from the first request to the last answer; range: of the rounds' rates
# CPU ms, flushes: of all processes of the store and of the whole disk, for one request, until the store is quiet
# after s: time from the last answer until the store is quiet; client ms: the client's CPU for one request
# others: cores that the idle stores took meanwhile, in the worst round
# entries: of Ringway's logs, for one request; read, written: bytes of the whole disk, for each byte of an object"""
COLUMNS = ["/s", "range", "MB/s", "p50 ms", "p99 ms", "CPU ms", "flushes", "after s", "client ms", "others"]
COLUMNS += ["entries", "read", "written"]


def line(cell: str, store: str, columns: list[str]) -> str:
    return f"{cell:<12}{store:<10}" + "".join(f"{column:>10}" for column in columns)


def table_line(cell: Cell, store: str, row: Row) -> str:
    if row.failure:
        return f"{line(cell.name, store, [])}failed: {row.failure}"
    rate, rates = row.median("rate"), [sample.rate for sample in row.samples]
    columns = [number(rate), f"{(max(rates) - min(rates)) / rate * 100:.0f} %"]
    columns += [number(rate * cell.size / 1e6) if cell.size else "-"]
    columns += [number(row.median("p50_millis")), number(row.median("p99_millis"))]
    if store != "disk":
        flushes = f"{row.median('flushes'):.2f}" if cell.writes else "-"
        columns += [number(row.median("cpu_millis")), flushes]
        columns += [f"{row.median('after_seconds'):.1f}", number(row.median("client_cpu_millis"))]
        columns += [f"{max(sample.others_cores for sample in row.samples):.2f}"]
        if cell.writes:
            columns += [f"{row.median('entries'):.2f}" if row.median("entries") else "-"]
            columns += [f"{row.median(figure) / cell.size:.2f}" for figure in ("read_bytes", "written_bytes")]
    return "  ".join([line(cell.name, store, columns), *sorted(row.notes)])
