"""Workflows that return while a pool may have work left. Each is the body of `main`, and has the items a, b and c."""

HELPERS = """
from littlehorse.durable import each, on, receive, until

SENT = []

@task
async def send(item: str) -> str:
    SENT.append(item)
    return item

@task
async def other() -> None: ...

def filled(cls=asyncio.Queue):
    queue = cls()
    for item in "abc":
        queue.put_nowait(item)
    return queue

async def slowly(item):
    await asyncio.sleep(10)
    await send(item)

async def counting(queue):
    while True:
        item = await queue.get()
        try:
            await slowly(item)
        finally:
            queue.task_done()

async def plain(queue):
    while True:
        await slowly(await queue.get())

async def throttled(queue, sent):
    while True:
        sent.append(await send(await queue.get()))
        await asyncio.sleep(10)

async def polling(queue):
    while True:
        try:
            item = queue.get_nowait()
        except asyncio.QueueEmpty:
            await asyncio.sleep(10)
        else:
            await send(item)

def drain(queue):
    return [queue.get_nowait() for _ in range(queue.qsize())]

async def flushing(queue):
    while True:
        await asyncio.sleep(10)
        for item in drain(queue):
            await send(item)

async def batching(queue):
    batch = []
    while True:
        try:
            batch.append(await asyncio.wait_for(queue.get(), 10))
        except TimeoutError:
            while batch:
                await send(batch.pop())
                queue.task_done()

async def items_of(queue):
    while True:
        yield await queue.get()

async def iterating(queue):
    async for item in items_of(queue):
        await slowly(item)

async def racing(queue, stop):
    while True:
        taking = asyncio.create_task(queue.get())
        await asyncio.wait([taking, asyncio.create_task(stop.wait())], return_when=asyncio.FIRST_COMPLETED)
        await slowly(taking.result())

async def limited(limit, item):
    async with limit:
        await slowly(item)

async def beating():
    while True:
        await asyncio.sleep(7)
        await other()

class Mailer:
    def __init__(self):
        self.queues = {"mail": filled()}

    async def take(self):
        return await self.queues["mail"].get()

    async def work(self):
        while True:
            await slowly(await self.take())

    @property
    def mail(self):
        return self.queues["mail"]

    async def work_by_property(self):
        while True:
            await slowly(await self.mail.get())

class Batcher:
    def __init__(self, size):
        self.size, self.items = size, []

    async def flush(self):
        items, self.items = self.items, []
        await asyncio.gather(*map(send, items))

    async def work(self, queue):
        while True:
            self.items.append(await queue.get())
            if len(self.items) >= self.size:
                await self.flush()

async def pairing(queue, items):
    while True:
        items.append(await queue.get())
        if len(items) == 2:
            await send("".join(items))
            items.clear()
        queue.task_done()

start = asyncio.create_task
"""

SHARED_BATCH = """
queue, batch = filled(), []
async def work():
    while True:
        batch.append(await queue.get())
        if len(batch) == 2: await send("".join(batch)); batch.clear()
        queue.task_done()
start(work()); await queue.join()
"""

FLUSH = 'if batch: await send("".join(batch))'

GROUPING = """
queue, groups = filled(), {}
async def work():
    while True:
        item = await queue.get(); key = item.isupper()
        %s
        if len(%s) == SIZE: %s
        queue.task_done()
start(work()); await queue.join()"""

GROUPS = {
    name: GROUPING % parts
    for name, parts in {
        "setdefault": (
            "groups.setdefault(item.isupper(), []).append(item)",
            "groups[key]",
            'await send("".join(groups.pop(key)))',
        ),
        "variable": (
            "group = groups.setdefault(key, []); group.append(item)",
            "group",
            'await send("".join(group)); del groups[key]',
        ),
        "get": (
            "groups.setdefault(False, []); group = groups.get(key); group += [item]",
            "group",
            'await send("".join(group)); group.clear()',
        ),
        "attribute": (
            "groups.setdefault(key, Batcher(0)).items.append(item)",
            "groups[key].items",
            'await send("".join(groups.pop(key).items))',
        ),
        "attribute of a variable": (
            "group = groups.setdefault(key, Batcher(0)); group.items.append(item)",
            "group.items",
            'await send("".join(group.items)); group.items = []',
        ),
        "nested lists": (
            "groups.setdefault(False, [[], []])[key].append(item)",
            "groups[False][key]",
            'await send("".join(groups[False][key])); groups[False][key].clear()',
        ),
    }.items()
}
"""Batchers that store their items through a part of a variable."""

WORKERS = {
    "counting": "counting(queue)",
    "plain": "plain(queue)",
    "flushing": "flushing(queue)",
    "batching": "batching(queue)",
    "iterating": "iterating(queue)",
    "racing": "racing(queue, asyncio.Event())",
}

LOSING = {
    "only the last of several sleepers is awaited": """
async def after(seconds, item):
    await asyncio.sleep(seconds)
    await send(item)
for seconds, item in ((30, "a"), (20, "b"), (10, "c")):
    branch = start(after(seconds, item))
await branch""",
    "sleepers beside a cancelled reminder": """
reminder = start(slowly("reminder"))
await other(); reminder.cancel()
branches = [start(slowly(item)) for item in "abc"]""",
    **{name: f"queue = filled(); start({worker})" for name, worker in WORKERS.items()},
    **{
        f"{name}, with the last item": f"queue = filled(); start({WORKERS[name]}); await asyncio.sleep(25)"
        for name in ("counting", "plain", "iterating", "racing")
    },
    "throttled": "start(throttled(filled(), []))",
    "polling": """
queue = asyncio.Queue()
start(polling(queue))
await asyncio.sleep(1)
for item in "abc":
    queue.put_nowait(item)""",
    "lifo": "start(plain(filled(asyncio.LifoQueue)))",
    "methods": "start(Mailer().work())",
    "three workers": "queue = filled(); workers = [start(plain(queue)) for _ in range(3)]",
    "beside a step": "start(plain(filled())); start(other()); start(beating())",
    "blocked producer": """
queue = asyncio.Queue(1)
async def produce():
    for item in "abc":
        await queue.put(item)
start(produce()); start(counting(queue))""",
    "task group": """
queue = filled()
async def supervise():
    async with asyncio.TaskGroup() as group:
        for _ in range(2):
            group.create_task(plain(queue))
start(supervise())""",
    "branches for one item": """
queue = asyncio.Queue()
queue.put_nowait("abc")
async def work():
    while True:
        letters = await queue.get()
        await asyncio.gather(*map(slowly, letters))
start(work()); start(other())""",
    "dispatcher": """
queue = filled()
async def handle(item):
    await slowly(item)
    queue.task_done()
async def dispatch():
    while True:
        start(handle(await queue.get()))
start(dispatch())""",
    "pipeline": """
first, second = filled(), asyncio.Queue()
async def prepare():
    while True:
        item = await first.get()
        await asyncio.sleep(10)
        await second.put(item)
start(prepare()); start(plain(second)); await asyncio.sleep(25)""",
    "cleanup": """
queue = filled()
async def work():
    try:
        await plain(queue)
    finally:
        await other()
start(work())""",
    "semaphore": 'limit = asyncio.Semaphore(2)\nfor item in "abc": start(limited(limit, item))',
    "lock": 'limit = asyncio.Lock()\nfor item in "abc": start(limited(limit, item))',
    "each": 'start(each(map(slowly, "abc"), at_once=1))',
    "two priorities": """
hi, lo = asyncio.Queue(), filled()
async def w():
    while True:
        await asyncio.sleep(5)
        for q in (hi, lo):
            while not q.empty(): await send(q.get_nowait())
start(w()); await asyncio.sleep(1)""",
    "a queue for each customer": """
qs = {k: filled() for k in "x"}
async def w():
    while True:
        await asyncio.sleep(5)
        for k, q in qs.items():
            while not q.empty(): await send(q.get_nowait())
start(w()); await asyncio.sleep(1)""",
    "slow producer": """
q = asyncio.Queue()
async def p():
    for x in "abc":
        await asyncio.sleep(1); await q.put(x)
start(p()); start(counting(q)); await q.join()""",
    "semaphore without with": """
s = asyncio.Semaphore(1)
async def w(x):
    await s.acquire()
    try: await slowly(x)
    finally: s.release()
for x in "abc": start(w(x))""",
    "wait for an empty queue": """
q = filled(); start(counting(q))
while not q.empty(): await asyncio.sleep(1)""",
    "derived values": """
q = asyncio.PriorityQueue()
for i, x in enumerate("abc"): q.put_nowait((i, x))
async def w():
    while True:
        _, x = await q.get()
        body = x.lower()
        await asyncio.sleep(10)
        if body: await send(body)
start(w()); await asyncio.sleep(25)""",
    "producer with an awaited argument": """
queue = asyncio.Queue()
async def produce():
    for item in "abc":
        await queue.put(await asyncio.sleep(1, item))
start(produce()); start(counting(queue)); await queue.join()""",
    "property": "start(Mailer().work_by_property())",
    "producer that sleeps for days": """
queue = asyncio.Queue()
async def produce():
    for item in "abc":
        await asyncio.sleep(3 * 86400); await queue.put(item)
start(produce()); start(counting(queue)); await queue.join()""",
    "worker that sleeps for an hour": """
queue = filled()
async def work():
    while True:
        await asyncio.sleep(3600); await send(await queue.get())
start(work())""",
    "producer in a while loop": """
queue, items = asyncio.Queue(), list("abc")
async def produce():
    while items:
        await asyncio.sleep(1); await queue.put(items.pop())
start(produce()); start(counting(queue))""",
    "producer after a timeout": """
queue, paid = asyncio.Queue(), asyncio.Event()
async def remind(item):
    try: await asyncio.wait_for(paid.wait(), 86400)
    except TimeoutError: await queue.put(item)
start(counting(queue))
for item in "abc": start(remind(item))""",
    "timers that put": """
queue = asyncio.Queue()
for item in "abc": asyncio.get_running_loop().call_later(5, queue.put_nowait, item)
start(plain(queue))""",
    "batcher without task_done": """
queue = filled()
async def work():
    batch = []
    while True:
        try: batch.append(await asyncio.wait_for(queue.get(), 10))
        except TimeoutError:
            for item in batch: await send(item)
            batch = []
start(work()); await asyncio.sleep(1)""",
    "batcher with a branch that flushes": """
batcher = Batcher(10)
async def tick():
    while True:
        await asyncio.sleep(10); await batcher.flush()
start(batcher.work(filled())); start(tick()); await asyncio.sleep(1)""",
    "batch of results in a shared list": """
queue, batch = filled(), []
async def collect():
    while True:
        item = await queue.get()
        await other()
        batch.append(item.lower()); queue.task_done()
async def tick():
    while True:
        await asyncio.sleep(1000)
        while batch: await send(batch.pop())
start(collect()); start(tick()); await queue.join()""",
    "dispatcher without task_done": """
queue = filled()
async def dispatch():
    while True:
        start(slowly(await queue.get()))
start(dispatch()); await asyncio.sleep(1)""",
    "dispatcher with an early task_done": """
queue, branches = filled(), []
async def dispatch():
    while True:
        item = await queue.get(); branches.append(start(slowly(item))); queue.task_done()
start(dispatch()); await queue.join()""",
    "producer in a step, and a sleeping worker": """
queue = asyncio.Queue()
async def produce():
    await other()
    for item in "abc": queue.put_nowait(item)
start(produce()); start(flushing(queue))""",
    "collector in a step, and a sleeping branch that flushes": """
batcher = Batcher(10)
async def collect():
    await other()
    while True: batcher.items.append(await queue.get())
async def tick():
    while True:
        await asyncio.sleep(1000); await batcher.flush()
queue = filled(); start(collect()); start(tick())""",
    "worker with a nested function": """
queue = filled()
async def work():
    async def add(items, item):
        items.append(item)
        if len(items) == 1:
            await slowly(items.pop())
    batch = []
    while True: await add(batch, await queue.get())
start(work())""",
}
"""Under CPython, each of these ends before it has sent all items."""

HOARDING = {
    **{f"groups, {name}": body.replace("SIZE", "2") for name, body in GROUPS.items()},
    "items with an empty list": """
queue = asyncio.Queue(); queue.put_nowait(Mailer())
async def work():
    batch = []
    while True:
        mailer = await queue.get(); mailer.errors = list(())
        if not mailer.queues: mailer.errors.append(str(mailer))
        batch.append(mailer); queue.task_done()
        if len(batch) == 2: await send(str(batch)); batch.clear()
start(work()); await queue.join()""",
    "no final flush": SHARED_BATCH,
    "no final flush of an argument": "queue, batch = filled(), []; start(pairing(queue, batch)); await queue.join()",
    "final step with the length": SHARED_BATCH + "await send(str(len(batch)))",
    "flush before a join": f"{SHARED_BATCH}{FLUSH}\nfor item in 'de': queue.put_nowait(item)\nawait queue.join()",
    "flush before a put": f"{SHARED_BATCH}{FLUSH}\nfor item in 'de': queue.put_nowait(item)\nawait asyncio.sleep(5)",
    "flush of another variable with that name": SHARED_BATCH.replace("work():", "work():\n    batch = []") + FLUSH,
    "flush of another argument": f"""
queue, batch, rest = filled(), [], []
start(pairing(asyncio.Queue(), batch)); start(pairing(queue, rest)); await queue.join()
{FLUSH}""",
    "flush of an argument that the batcher has replaced": SHARED_BATCH.replace("work()", "work(batch)").replace(
        "batch.clear()", "batch = []"
    )
    + FLUSH,
}
"""Each of these ends with a batch that no rescue can finish."""

CORRECT = {
    "sleeper beside a failure that the code has caught": """
async def decline():
    await other()
    raise ValueError
try: await asyncio.gather(decline(), slowly("a"))
except ValueError: pass""",
    **{f"groups, {name}": body.replace("SIZE", "3") for name, body in GROUPS.items()},
    "final flush": SHARED_BATCH + FLUSH,
    "final flush in a loop": SHARED_BATCH + "for item in batch: await slowly(item)",
    "final flush beside a step": f"{SHARED_BATCH}{FLUSH}\nstart(other())",
    "final flush of an argument": f"""
queue, batch = filled(), []; start(pairing(queue, batch)); await queue.join()
{FLUSH}""",
    "final flush of an attribute": """
queue, batcher = filled(), Batcher(2)
async def work(owner):
    while True:
        owner.items.append(await queue.get())
        if len(owner.items) == 2: await owner.flush()
        queue.task_done()
start(work(batcher)); await queue.join(); await send("".join(batcher.items))""",
    **{
        f"{name}, idle": f"queue = filled(); start({worker}); await asyncio.sleep(95)"
        for name, worker in WORKERS.items()
    },
    **{
        f"{name}, cancelled": f"queue = filled(); worker = start({worker}); await asyncio.sleep(1); worker.cancel()"
        for name, worker in WORKERS.items()
    },
    "joined": "queue = filled(); start(counting(queue)); start(counting(queue)); await queue.join()",
    "throttled": "sent = []; start(throttled(filled(), sent)); await until(lambda: len(sent) == 3)",
    "polling": "start(polling(filled())); await asyncio.sleep(95)",
    "methods": "start(Mailer().work()); await asyncio.sleep(95)",
    "heartbeat and reminder": 'start(beating()); it = start(slowly("a")); await asyncio.sleep(1); it.cancel()',
    "monitor": """
queue = filled()
async def watch():
    while not queue.empty():
        await slowly(str(queue.qsize()))
start(watch()); await asyncio.sleep(1)""",
    "unread results": """
jobs, results = filled(), asyncio.Queue()
async def work():
    while True:
        results.put_nowait(await send(await jobs.get()))
        jobs.task_done()
        await asyncio.sleep(10)
start(work()); await jobs.join()""",
    "prefetching": """
pages = asyncio.Queue(2)
async def fetch():
    for page in "abcdef":
        await pages.put(page)
start(fetch())
while await pages.get() != "b":
    await asyncio.sleep(1)""",
    "borrowed items": """
tokens = filled()
async def refresh():
    while True:
        token = await tokens.get()
        try:
            await slowly(token)
        finally:
            tokens.put_nowait(token)
start(refresh()); await asyncio.sleep(15)""",
    "sentinel": """
queue = filled()
async def work():
    while (item := await queue.get()) is not None:
        await send(item)
        queue.task_done()
        await asyncio.sleep(10)
start(work()); await queue.join(); queue.put_nowait(None)""",
    "draining cleanup": """
queue = filled()
async def work():
    try:
        await flushing(queue)
    finally:
        while not queue.empty():
            await send(queue.get_nowait())
start(work()); await asyncio.sleep(1)""",
    "flushing cleanup": """
queue, batch = filled(), []
async def work():
    try:
        while True:
            batch.append(await queue.get())
    finally:
        for item in batch:
            await send(item)
            queue.task_done()
start(work()); await asyncio.sleep(1)""",
    "woken by an event": """
queue, wake = filled(), asyncio.Event()
async def work():
    while True:
        await wake.wait()
        wake.clear()
        while not queue.empty():
            await send(queue.get_nowait())
start(work()); wake.set(); await asyncio.sleep(95)""",
    "cancelled task group": """
queue = filled()
async def supervise():
    async with asyncio.TaskGroup() as group:
        group.create_task(counting(queue))
pool = start(supervise()); await asyncio.sleep(15); pool.cancel()""",
    "losers of a race": """
limit = asyncio.Semaphore(1)
racers = [start(limited(limit, item)) for item in "abc"]
await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)
for racer in racers:
    racer.cancel()""",
    "heartbeats with a lock": """
lock = asyncio.Lock()
async def beat(name):
    while True:
        await limited(lock, name)
start(beat("a")); start(beat("b")); await asyncio.sleep(15)""",
    "pause after the work": """
limit, sent = asyncio.Semaphore(3), []
async def throttle(item):
    async with limit:
        sent.append(await send(item))
        await asyncio.sleep(10)
for item in "abc":
    start(throttle(item))
await until(lambda: len(sent) == 3)""",
    "condition": """
condition = asyncio.Condition()
async def watch():
    async with condition:
        await condition.wait()
        await send("a")
start(watch()); await asyncio.sleep(1)""",
    "one sentinel for two workers": """
q = filled()
async def w():
    while (x := await q.get()) is not None:
        await slowly(x); q.task_done()
ts = [start(w()) for _ in range(2)]
await q.join(); q.put_nowait(None)
await asyncio.wait(ts, return_when=asyncio.FIRST_COMPLETED)""",
    "token bucket": """
tokens, q = asyncio.Queue(2), filled()
async def refill():
    while True:
        await tokens.put(1); await asyncio.sleep(1)
async def w():
    while True:
        x = await q.get(); await tokens.get(); await send(x); q.task_done()
start(refill()); start(w()); await q.join(); await asyncio.sleep(5)""",
    "leaky bucket": """
bucket = asyncio.Queue(2)
async def leak():
    while True:
        await asyncio.sleep(1); await bucket.get()
start(leak())
for x in "abc":
    await bucket.put(1); await send(x)""",
    "filter without task_done": """
q = filled()
async def w():
    while True:
        x = await q.get()
        if x == "b": continue
        await send(x); q.task_done()
start(w()); await asyncio.sleep(5)""",
    "stop flag": """
q, stop = filled(), asyncio.Event()
async def w():
    while not stop.is_set():
        try: x = await asyncio.wait_for(q.get(), 1)
        except TimeoutError: continue
        await send(x)
start(w()); await asyncio.sleep(5.5); stop.set()""",
    "returned items": """
tokens = filled()
async def refresh():
    while True:
        token = await tokens.get()
        tokens.put_nowait(await send(token))
        await asyncio.sleep(10)
start(refresh()); await asyncio.sleep(15)""",
    "cancelled reminder that feeds a queue": """
queue = asyncio.Queue()
async def remind():
    for days in (3, 7):
        await asyncio.sleep(days * 86400); await queue.put(str(days))
start(counting(queue)); reminder = start(remind()); await asyncio.sleep(4 * 86400); reminder.cancel()""",
    "reminder that an event has ended": """
queue, paid = asyncio.Queue(), asyncio.Event()
async def remind():
    try: await asyncio.wait_for(paid.wait(), 86400)
    except TimeoutError: await queue.put("a")
start(counting(queue)); start(remind()); await other(); paid.set()""",
    "reminder and heartbeat beside a pool": """
start(plain(filled())); start(beating()); await asyncio.sleep(95)
reminder = start(slowly("reminder")); await asyncio.sleep(1); reminder.cancel()""",
    "cancelled reminders for finished items": """
queue, reminders = filled(), []
async def work():
    while True:
        reminders.append(start(slowly(await queue.get()))); queue.task_done()
start(work()); await queue.join()
for reminder in reminders: reminder.cancel()""",
    "branches that rest after their items": """
queue = filled()
async def handle(item):
    await send(item); queue.task_done(); await asyncio.sleep(10)
async def dispatch():
    while True: start(handle(await queue.get()))
start(dispatch()); await queue.join()""",
    "aggregate with a reporter": """
queue, text, found = filled(), "", []
async def work():
    nonlocal text
    while True:
        item = await queue.get()
        text += item
        if item != "b": found.append(item)
async def report():
    while True:
        await asyncio.sleep(10); await send(text + found[0])
start(work()); start(report()); await asyncio.sleep(15); await send(text)""",
    "counts with an alert": """
queue, counts, seen = filled(), {}, set()
async def work():
    while True:
        async with asyncio.timeout(100): item = await queue.get()
        counts[item] = counts.get(item, 0) + 1
        if item in seen: seen.remove(item)
        seen.add(item)
        if item == "b": await send(item + str(len(seen)))
start(work()); await asyncio.sleep(5)""",
    "history of a chat": """
queue = filled()
async def work():
    history, state, previous = [], "", ""
    while True:
        history.append(item := await queue.get())
        history.append(await send("".join(history)))
        state = await send(state + previous + item)
        previous = item
start(work()); await asyncio.sleep(5)""",
    "history of each chat": """
queue, chats = filled(), {}
async def work():
    while True:
        item = await queue.get()
        chat = chats.setdefault(item < "c", Batcher(0))
        chat.items.append(item); await send("".join(chat.items))
        chat.size = 0; queue.task_done()
start(work()); await queue.join()""",
    "batcher that has flushed": "batcher = Batcher(3); start(batcher.work(filled())); await asyncio.sleep(5)",
    "flushing cleanup without task_done": """
batcher = Batcher(2)
async def work():
    try: await batcher.work(filled())
    finally: await batcher.flush()
start(work()); await asyncio.sleep(5)""",
    "idle stage with a timeout": """
first, second = filled(), asyncio.Queue()
async def stage():
    batch = []
    while True:
        try: batch.append(await asyncio.wait_for(first.get(), 10))
        except TimeoutError:
            if batch: await second.put("".join(batch))
            batch = []
start(stage()); start(plain(second)); await asyncio.sleep(95)""",
    "resting producer": """
queue, sent = asyncio.Queue(), []
async def produce():
    for item in "abc":
        await queue.put(item)
        await asyncio.sleep(20)
start(produce()); start(throttled(queue, sent)); await until(lambda: len(sent) == 3)""",
}
"""These lose nothing, or give up their work on purpose."""
