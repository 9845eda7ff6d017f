"""Lists groups of statements for the parts of the language that `forms.py` has no types for.

Besides the placeholders of `forms.py`, they have:

| `A` to `H` | new variables |
| `show(x)` | a task that records a value |
| `safe(x)`, `risky(x)` | a call of a task that takes an int; the second one fails in half of the cases |
| `BODY`, `INNER` | a generated block of this function, and one of an inner function |
| `; ` | a new line without indentation |
"""


def _split(text: str, separator: str = "\n\n") -> tuple[str, ...]:
    return tuple(each.replace("; ", "\n") for each in text.strip().split(separator))


_SHARING = """
A = [$int]; B = A; B.append($int); show(A)
A = [$int]; B = A; A += [$int]; show(B)
A = [$int]; B = A; A = A + [$int]; show(B)
A = [$int]; B = A if $bool else [1]; A[0] = 9; show(B)
A = [$int]; B = A or [1]; B.clear(); show(A)
A = [$int]; B = [A, A]; B[0].append(1); show(B)
A = [[0]] * 2; A[0].append($int); show(A)
A = [$int]; B = Order(Item('a', 1), A); A.append(2); show(B)
A = Order(Item('a', $int)); B = A.first; B.count += 1; show(A)
A = Order(Item('a', $int)); B = replace(A, discount=1); B.sizes.append(1); show(A)
A = Item('a', $int); B = [A]; A.count = 9; show(B)
A = [Item('a', $int)]; B = list(A); B[0].count = 9; show(A)
A = [Item('a', $int)]; B = sorted(A, key=lambda C: C.count); B[0].count = 9; show(A)
A = [Item('a', $int)]; for B in A: B.count += 1; show(A)
A = {'a': [$int]}; B = A['a']; B.append(1); show(A)
A = {'a': [$int]}; A.get('a', []).append(1); show(A)
A = {'a': [$int]}; A.setdefault('b', []).append(1); show(A)
A = B = [$int]; A.append(1); show(B)
A = [$int, 2, 3]; for B in A: A.pop(); show(A)
A = {'a': $int}; for B in A: A['b'] = 1; show(A)
A = [$int, 2]; B = len(A) + A.pop() + len(A); show(B)
A = [$int]; await grow(A); show(A)
A = [$int]; grow_now(A); show(A)
A = [$int]; B = await same(A); B.append(1); show(A)
A = [$int]; B = same_now(A); B.append(1); show(A)
A = [$int]; B = list(A); show(A is B)
if $bool: A = $int; show(A)
for A in range($int % 2): pass; show(A)
A = $int; del A; show(A)
A = $int; A = A / 2; show(A)
A = $int; if $bool: A = 0.5; show(A)
A: float = $int; show(A)
A = 0; A += $float; show(A)
A = $int if $bool else $str; show(A)
A = [$int, $float, $bool]; show(A)
A = max($int, $float); show(A)
A = $bool or $int; show(A)
A = Item('a', 1, $int); show(A.price)
A = $int ** ($int % 3 - 1) if $bool else 1; show(A > 0)
A = {$int: $str, 2: 'b'}; show(A)
A = ($int, $str); show(A)
A = {$int % 5, 2}; show(sorted(A))
A = (B for B in @ints); show(sum(A) + sum(A))
A = 1; B = A + (A := $int) + A; show(B)
A = []; for B in range(2): A.append(lambda: safe(B)); for C in A: await C()
A = [[^int] for _ in range(20)]; B = A[3]; await safe(1); B.append(1); A[-1] = B; await safe(2); A[-1].pop(); show(A)
A = {n: [n] for n in range(20)}; A[$int % 30] = [await safe(1)]; A[5].append(await safe(2)); del A[7]; show(A)
A = [[$int], [2]]; await safe(1); await grow_each(*A); await grow_each(A[0]); show(A)
A = [[$int], [2], [3]]; await safe(1); B = A[1:]; B[0].append(await safe(2)); show(A)
A = defaultdict(list); A[$str].append(await safe(1)); A[$str] += [await safe(2)]; show(A)
A = Counter(@strs); A[$str] += await safe(1); A.update('ab'); show(A.most_common(2))
A = deque(@ints, 3); A.append(await safe(1)); A.rotate(); A.appendleft(await safe(2)); show((A.pop(), A))
A = OrderedDict(@counts); A['z'] = await safe(1); A.move_to_end('z', 0); show([(B, await safe(1)) for B in A.items()])
A = [$int]; A.append(A); await safe(1); A[1].append(2); show(A)
A = 3 ** (70 + $int % 9); B = A * await safe($int); show((B, B % 7, -A >> 3))
A = iter(@ints); B = next(A, None); await safe(1); show((B, list(A)))
A = zip(map(abs, @ints), reversed(@strs)); await safe(1); show(next(A, 0)); show(list(A))
A = {'x': $int, **@counts}; show(await spread(await safe(1), *@ints, key=await safe(2), **A))
A, *B = [await safe(1), *@ints, await risky(2)]; show((A, B, 0 < await safe(A) < await safe(4) <= 9))
A = itertools.cycle(@ints or [1]); show([await safe(next(A)) for _ in range(3)])
show([(A, await safe(1), list(B)) for A, B in itertools.groupby(@ints, lambda n: n % 2)])
show({A: await safe(B) for A, B in itertools.islice(itertools.product(@strs, @ints), 1, 4)})
show([await safe(A - B) for A, B in itertools.pairwise(itertools.chain(@ints[:2], itertools.accumulate([1, 2])))])
"""

_LANGUAGE = """
A = Ledger(lane, $int)
B = A.add
try:
    await B(await risky($int))
    BODY
    await A.add_twice($int)
finally:
    show((A.entries, A.total))

async with Ledger(lane, $int) as A, Ledger(lane, 1, $bool) as B:
    await A.add(await risky($int))
    BODY
    B.entries = A.entries
show(B.total)

async for A in Ledger(lane, $int % 3):
    show(A)
    BODY

class A(Ledger):
    async def add(self, amount):
        INNER
        return await super().add(amount + ^int)
B = A(lane, 2)
show((await B.add_twice(1), B.entries))

A = []
with noting(A, $bool):
    await risky(1)
    BODY
show(A)

async with leased(lane, $bool) as A:
    show(A)
    BODY
    await risky(A)

async with AsyncExitStack() as A:
    A.push_async_callback(pass_int, lane, 1001, $int)
    await A.enter_async_context(leased(lane, $bool))
    A.enter_context(suppress(KeyError, PaymentError))
    BODY

def A(B):
    def C(D=1):
        nonlocal B
        B += D
        return B
    return C
E, F = A($int), A(0)
show([E(await safe(1)), F(), E(await risky(2)), F(E())])

async def A(B):
    if B <= 0:
        INNER
        return await risky(B)
    try:
        return await A(B - 1) + await A(B - 2)
    finally:
        show(B)
show(await A($int % 3))

def A(B):
    try:
        while B < 3:
            B += (yield B) or 1
    except KeyError:
        yield -1
    return ^int
def C():
    yield (yield from A(0))
D = C()
show(next(D))
show(D.send(await safe($int % 4)))
try:
    show(D.throw(KeyError()) if $bool else next(D))
except StopIteration as E:
    show(E.value)
show(list(D))

A = []
def B():
    try:
        yield from (^int, 2)
    finally:
        A.append('closed')
for C in B():
    A.append(await safe(C))
    if $bool:
        break
show(A)

async def A(B):
    try:
        for C in range(B):
            show((yield await risky(C)))
    finally:
        show('closed')
async with aclosing(A($int % 4)) as D:
    async for E in D:
        BODY
        show(await D.asend(E) if $bool else await anext(D, None))

async def A():
    for B in range(3):
        yield await safe(B)
show([C * D async for C in A() if C for D in (1, await risky(C))])

A = (B * ^int for B in @ints if B)
show(next(A, None))
show(list(A))

try:
    try:
        await risky($int)
        BODY
    except Exception as A:
        await risky(1)
        raise SoldOut($str) from (A if $bool else None)
    finally:
        await risky(2)
except Exception as B:
    await safe(0)
    show(chain_of(B))

A = None
try:
    raise Throttled($str)
except PaymentError as B:
    B.add_note('later')
    A = B
A.seconds += await safe(1)
try:
    raise A
except Throttled as C:
    show((C is A, C.seconds, C.__notes__))

try:
    try:
        raise ExceptionGroup('all', [KeyError($int), ExceptionGroup('some', [SoldOut(), ValueError($str)])])
    except* LookupError as A:
        show(A)
        if $bool:
            raise
    except* ValueError:
        await risky(1)
except Exception as B:
    show(chain_of(B))
"""

_RACES = """
async def A(B):
    INNER
    return await risky(B)
C = [asyncio.create_task(A(D), name=str(D)) for D in range(3)]
E, F = await asyncio.wait(C, return_when=(asyncio.FIRST_COMPLETED, asyncio.FIRST_EXCEPTION)[$bool])
show((sorted(G.get_name() for G in E), [G.cancel() for G in C]))
show(await asyncio.gather(*C, return_exceptions=True))

A = [asyncio.create_task(B) for B in (risky(1), safe(2), asyncio.sleep(1, 'slept'))]
for C in asyncio.as_completed(A, timeout=(None, 2)[$bool]):
    try:
        show(await C)
    except Exception as D:
        show(D)

async def A():
    try:
        INNER
        await asyncio.sleep(2)
    except asyncio.CancelledError as B:
        show(B.args)
        if ^bool:
            raise
    finally:
        await risky(1)
C = asyncio.create_task(A())
await safe(1)
show((C.cancel('stop'), C.cancelling()))
await asyncio.wait([C])
show(C.cancelled() or C.exception() or C.result())

A = asyncio.create_task(Ledger(lane, 1).add_twice(2))
try:
    async with asyncio.timeout(1) as B:
        await asyncio.shield(A)
except TimeoutError:
    show(A.done())
show((B.expired(), await A))

try:
    async with asyncio.timeout($int % 4):
        try:
            BODY
            await asyncio.sleep(1)
        finally:
            await safe(1)
except TimeoutError as A:
    show(chain_of(A))

A = asyncio.create_task(risky(1))
B, C = await asyncio.wait([A], timeout=1)
show((len(B), len(C), await A))

A, B = (asyncio.Queue, asyncio.LifoQueue, asyncio.PriorityQueue)[$int % 3](2), []
async def C(D):
    while True:
        E = await A.get()
        B.append((D, await safe(E)))
        A.task_done()
F = [asyncio.create_task(C(G)) for G in range(2)]
for H in (5, 1, 4, 2, 3):
    await A.put(H)
await A.join()
show((B, [G.cancel() for G in F]))

A, B = asyncio.Condition(), []
async def C(D):
    await safe(D)
    async with A:
        await A.wait_for(lambda: len(B) == D)
        B.append(await safe(D))
        A.notify_all()
await asyncio.gather(C(2), C(0), C(1))
show(B)

A, B, C = (asyncio.Lock(), asyncio.Semaphore(1))[$bool], asyncio.Event(), [0]
async def D(E):
    await B.wait()
    async with A:
        C[0] += await risky(E)
F = asyncio.gather(*map(D, range(3)), return_exceptions=True)
await safe(1)
B.set()
show((await F, C))

async def A(B):
    try:
        await risky(B)
        INNER
    finally:
        show(B)
try:
    async with asyncio.TaskGroup() as C:
        D = [C.create_task(A(E)) for E in range(3)]
        await asyncio.sleep($int % 2)
except* Exception as F:
    show(F.exceptions)
show([E.cancelled() for E in D])

A = asyncio.get_running_loop().create_future()
B = asyncio.create_task(risky($int))
B.add_done_callback(lambda C: A.cancelled() or A.set_result(C.cancelled() or C.exception() or C.result()))
BODY
show(await A)
"""

SEQUENTIAL = _split(_SHARING, "\n") + _split(_LANGUAGE) * 4
RACING = _split(_RACES)
"""Their effects depend on the order of outcomes, which only a simulated run shares with CPython."""
