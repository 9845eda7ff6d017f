"""Lists the types of generated programs, and the forms of their expressions and simple statements.

Placeholders, each followed by the name of a type:

| `$` | an expression whose value may be stored: it shares no object that the program changes |
| `@` | an expression that is only read |
| `?` | the variable of a comprehension or lambda |
| `^` | an expression without `await` that may use this variable |
| `&` | a variable that the statement changes |

Strings have single quotes and f-strings double quotes, since Python 3.11 cannot nest equal quotes. No form multiplies
two unbounded integers: the argument of a task has 64 bits.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Type:
    """A type with the expressions that have it."""

    annotation: str
    literals: tuple[str, ...]
    """Expressions without variables, the simplest one first. Each evaluates to a new object."""
    operations: tuple[str, ...]
    """Forms of the language itself."""
    calls: tuple[str, ...] = ()
    """Forms that call the standard library or a plain function."""
    copies: tuple[str, ...] = ()
    """Forms that evaluate to a new object; only mutable types have them."""
    changes: tuple[str, ...] = ()
    """Statements that change an object in place."""


def _forms(text: str) -> tuple[str, ...]:
    return tuple(form.strip() for line in text.strip().splitlines() for form in line.split(" ¦ "))


_INT = Type(
    "int",
    _forms("0 ¦ 1 ¦ 2 ¦ 3 ¦ (-1) ¦ (-7) ¦ 10 ¦ 1234567 ¦ LIMIT"),
    _forms("""
        ($int + $int) ¦ ($int - $int) ¦ ($int * 3) ¦ (-2 * $int) ¦ ($int % 10 * ($int % -7)) ¦ (-$int)
        ($int // $int) ¦ ($int % $int) ¦ ($int // 2) ¦ ($int // -3) ¦ ($int % 3) ¦ ($int % -4) ¦ (($int % 5) ** 2)
        len(@ints) ¦ len($str) ¦ len(@counts) ¦ len(@items) ¦ @ints[0] ¦ @ints[-1] ¦ @ints[$int % 3 - 1]
        @counts['a'] ¦ @counts[$str] ¦ PRIMES[$int % 4] ¦ @item.count ¦ @order.first.count ¦ @account.balance
        ($int or $int) ¦ ($int and $int) ¦ ($maybe or $int) ¦ ($bool + $int) ¦ $pair[0] ¦ @data['n']
        len(@groups[0]) ¦ len(@tags) ¦ $day.day ¦ ($day - $day).days ¦ ($maybe + 1)
    """),
    _forms("""
        abs($int) ¦ min($int, $int) ¦ max($int, $int) ¦ max(@ints) ¦ min(@ints, default=0) ¦ sum(@ints)
        int($float % 1000) ¦ round($float % 1000) ¦ math.floor($float % -9) ¦ int($str) ¦ int($bool)
        int($decimal % 100) ¦ ([BIG + $int][0] % 1000)
        @counts.get($str, $int) ¦ sum(@counts.values()) ¦ $str.find($str) ¦ $str.count('a') ¦ @ints.index($int)
        sum(^int for ?int in @ints) ¦ sum(?item.count for ?item in @items if ^bool) ¦ ($int & 6) ¦ ($int >> 1)
        clamp($int) ¦ clamp($int, high=$int) ¦ halve($int) ¦ $day.weekday() ¦ sum(@tags) ¦ @data.get('n', 0)
    """),
)
_FLOAT = Type(
    "float",
    _forms("0.0 ¦ 1.0 ¦ 0.1 ¦ (-2.5) ¦ 9.99 ¦ 0.00049 ¦ 1e16 ¦ 1e-07 ¦ (-0.0) ¦ RATE"),
    _forms("""
        ($float + $float) ¦ ($float - $int) ¦ ($int + $float) ¦ ($float * 1.5) ¦ ($int * 0.1) ¦ (-$float)
        ($int / $int) ¦ ($int / 4) ¦ ($float / $float) ¦ ($float / $int) ¦ ($float // 2) ¦ ($float % -1.5)
        @item.price ¦ ($float or $float) ¦ ((BIG + $int) / 3)
    """),
    _forms("""
        float($int) ¦ abs($float) ¦ round($float, 2) ¦ max($float, $float) ¦ math.sqrt($float) ¦ float($decimal)
        sum([$float, $float, 0.1])
    """),
)
_STR = Type(
    "str",
    _forms("'' ¦ 'a' ¦ 'tea' ¦ 'b,a' ¦ ' Zoë ' ¦ '12' ¦ '😀x' ¦ 'null' ¦ '{0}' ¦ '$.a' ¦ '[1]' ¦ QUOTED"),
    _forms("""
        ($str + $str) ¦ ($str or $str) ¦ @item.name ¦ @account.owner ¦ @strs[0] ¦ @strs[-1] ¦ $color.value ¦ $color.name
        f"{$int}" ¦ f"{$str}-{$int}" ¦ f"{{{$str}}} it's" ¦ f"{$float}" ¦ f"{$bool} {$maybe}" ¦ f"{$color} {$decimal}"
        f"{@ints} {@counts}" ¦ f"{@item}" ¦ f"{$str!r}" ¦ $str[0] ¦ $str[1:] ¦ $str[:$int % 4] ¦ ($str * 2)
        $pair[1] ¦ f"{$pair}" ¦ @data['s'] ¦ f"{@data['l']} {@data['f']}"
    """),
    _forms("""
        f"{$float:.2f}" ¦ f"{$int:05d}" ¦ f"{$int:,}" ¦ f"{$str:>6}" ¦ f"{$decimal:.1f}" ¦ ('%s=%d' % ($str, $int))
        str($int) ¦ str($float) ¦ str($maybe) ¦ str($bool) ¦ str($decimal) ¦ repr(@strs) ¦ '{}/{}'.format($int, $str)
        $str.upper() ¦ $str.strip() ¦ $str.replace('a', 'bc') ¦ $str.title() ¦ ', '.join(@strs) ¦ json.dumps(@counts)
        '+'.join(str(?int) for ?int in @ints) ¦ max($str, $str) ¦ initials(@strs) ¦ @item.label($str)
        $day.isoformat() ¦ f"{$day:%d.%m}" ¦ str(@data.get($str)) ¦ str(@groups)
    """),
)
_BOOL = Type(
    "bool",
    ("False", "True"),
    _forms("""
        ($int < $int) ¦ ($int >= $int) ¦ ($int == $int) ¦ ($int != $int) ¦ ($int < $int <= $int) ¦ ($int % 2 == 0)
        ($float > $float) ¦ ($float == $int) ¦ ($int <= $float) ¦ ($str == $str) ¦ ($str < $str) ¦ ($bool == $bool)
        ($bool and $bool) ¦ ($bool or $bool) ¦ (not $bool) ¦ (not $int) ¦ (not $str) ¦ (not @ints) ¦ (not $maybe)
        ($maybe is None) ¦ ($maybe is not None) ¦ ($maybe == $int) ¦ ($color is $color) ¦ ($color != Color.RED)
        ($int in @ints) ¦ ($str not in @strs) ¦ ($str in $str) ¦ ($str in @counts) ¦ ($int in (1, 2, -7))
        ($color in (Color.RED, Color.BLUE)) ¦ (@ints == @ints) ¦ (@counts == @counts) ¦ (@item == @item)
        ($decimal < $decimal) ¦ ($decimal == $decimal) ¦ ($decimal > $int) ¦ (not $decimal) ¦ (@item in @items)
        (BIG + $int % 3 - 1 == 9007199254740992.0) ¦ (BIG - $int % 2 > 9007199254740992.0) ¦ ($day < $day)
        ($pair == $pair) ¦ ($pair < $pair) ¦ ($int in @tags) ¦ (@tags <= @tags) ¦ ($int in @groups) ¦ (@data == @data)
        (@data['n'] > $int) ¦ (not @data['d']['b'])
    """),
    _forms("""
        bool($float) ¦ bool(@counts) ¦ $str.startswith($str) ¦ $str.isdigit() ¦ @item.is_empty ¦ (@ints < @ints)
        any(^bool for ?int in @ints) ¦ all(^bool for ?str in @strs) ¦ math.isclose($float, $float)
    """),
)
_DECIMAL = Type(
    "Decimal",
    _forms("Decimal('0') ¦ Decimal('1.10') ¦ Decimal('1.1') ¦ Decimal('-19.99') ¦ Decimal('100') ¦ Decimal('0.00')"),
    _forms("""
        ($decimal + $decimal) ¦ ($decimal - $int) ¦ ($decimal * Decimal('0.5')) ¦ ($decimal / 3) ¦ (-$decimal)
        @order.total
    """),
    _forms("""
        Decimal($int) ¦ $decimal.quantize(Decimal('0.01')) ¦ max($decimal, $decimal) ¦ round($decimal, 1)
    """),
)
_INTS = Type(
    "list[int]",
    _forms("[0] ¦ [3, -1, 2] ¦ [1, 1] ¦ [10, 0, -7, 2]"),
    _forms("$order.sizes ¦ ($ints or $ints) ¦ PRIMES ¦ $groups[0] ¦ $groups.get($int, [])"),
    _forms("sorted(@ints, key=lambda ?int: -?int) ¦ list(@counts.values()) ¦ list(reversed(@ints))"),
    _forms("""
        [$int] ¦ [$int, $int, $int] ¦ (@ints + [$int]) ¦ [*@ints, $int] ¦ @ints[1:] ¦ @ints[:$int % 3] ¦ @ints[::-1]
        [^int for ?int in @ints] ¦ [?int for ?int in @ints if ^bool] ¦ [^int for ?item in @items] ¦ list(@ints)
        [^int for ?int in range($int % 4)] ¦ [^int for ?str in @strs for ?int in (1, 2)] ¦ sorted(@ints)
        list(range($int % 4)) ¦ sorted(@tags) ¦ [?int for ?ints in $groups.values() for ?int in ?ints]
    """),
    _forms("""
        &ints.append($int) ¦ &ints.append($int) ¦ &ints.extend([$int, $int]) ¦ &ints += [$int] ¦ &ints[0] = $int
        &ints[-1] += $int ¦ &ints.pop() ¦ &ints.insert(0, $int) ¦ &ints.remove($int) ¦ &ints.sort() ¦ &ints.reverse()
        &ints.clear() ¦ del &ints[0]
    """),
)
_STRS = Type(
    "list[str]",
    _forms("['a'] ¦ ['tea', '', 'Zoë'] ¦ ['12', 'a']"),
    _forms("($strs or $strs)"),
    _forms("$str.split(',') ¦ sorted(@strs, key=len) ¦ sorted(@counts) ¦ list(@counts.keys())"),
    _forms("""
        [$str, $str] ¦ (@strs + @strs)[:3] ¦ [^str for ?int in @ints] ¦ [?str for ?str in @counts if ^bool]
        [?item.name for ?item in @items] ¦ [^str for ?str, ?int in @counts.items()]
    """),
    _forms("&strs.append($str) ¦ &strs[0] = $str ¦ &strs.sort(reverse=True)"),
)
_COUNTS = Type(
    "dict[str, int]",
    _forms("({'a': 0}) ¦ ({'tea': 2, 'a': -1}) ¦ ({'z': 1, '': 5, '$.a': 3, 'a': 7})"),
    _forms("PRICES"),
    _forms("(@counts | @counts) ¦ dict(zip(@strs, @ints))"),
    _forms("""
        ({$str: $int}) ¦ ({'b': $int, 'a': $int}) ¦ ({**@counts, $str: $int}) ¦ dict(@counts)
        ({?str: ^int for ?str in @strs}) ¦ ({?str: ?int for ?str, ?int in @counts.items() if ^bool})
    """),
    _forms("""
        &counts[$str] = $int ¦ &counts['b'] = $int ¦ &counts['a'] += $int ¦ &counts.pop($str, None) ¦ del &counts['a']
        &counts.setdefault($str, $int) ¦ &counts.update({$str: $int})
    """),
)

TYPES = {
    "int": _INT,
    "float": _FLOAT,
    "str": _STR,
    "bool": _BOOL,
    "maybe": Type(
        "int | None",
        ("None", "0", "5"),
        _forms("($int if $bool else None) ¦ @order.discount"),
        _forms("@counts.get($str) ¦ next((?int for ?int in @ints if ^bool), None)"),
    ),
    "color": Type("Color", _forms("Color.RED ¦ Color.GREEN ¦ Color.BLUE"), ("@order.color",), ("Color($color.value)",)),
    "decimal": _DECIMAL,
    "ints": _INTS,
    "strs": _STRS,
    "counts": _COUNTS,
    "item": Type(
        "Item",
        _forms("Item('a', 0) ¦ Item('tea', 2, 9.99) ¦ Item(count=-3, name='Zoë', price=2.0)"),
        _forms("$order.first ¦ $items[0]"),
        _forms("max($items, key=lambda ?item: ?item.count)"),
        _forms("Item($str, $int) ¦ Item(price=$float, count=$int, name=$str) ¦ replace(@item, count=$int)"),
        _forms("&item.count = $int ¦ &item.count += $int ¦ &item.name = $str ¦ &item.price *= 2"),
    ),
    "items": Type(
        "list[Item]",
        _forms("[Item('a', 0)] ¦ [Item('tea', 2, 0.1), Item('b', -1), Item('a', 2)]"),
        _forms("($items or $items)"),
        _forms("sorted($items, key=lambda ?item: ?item.count)"),
        _forms("[$item, $item] ¦ [Item(^str, ?int) for ?int in @ints] ¦ [?item for ?item in $items if ^bool]"),
        _forms("&items.append($item) ¦ &items.pop(0)"),
    ),
    "order": Type(
        "Order",
        _forms("Order(Item('a', 0)) ¦ Order(Item('tea', 2), [4, -2], Color.BLUE, 0, Decimal('19.90'))"),
        _forms("Order($item, $ints, $color, $maybe, $decimal)"),
        (),
        _forms("Order(Item($str, $int), [$int], discount=$maybe) ¦ Order(Item('b', 1), color=$color, total=$decimal)"),
        _forms("""
            &order.sizes.append($int) ¦ &order.first.count -= $int ¦ &order.discount = $maybe ¦ &order.color = $color
            &order.total += $decimal
        """),
    ),
    "account": Type(
        "Account",
        _forms("Account(owner='a') ¦ Account(owner='Zoë', balance=-20)"),
        _forms("Account(owner=$str)"),
        (),
        _forms("Account(owner=$str, balance=$int)"),
        _forms("&account.balance += $int"),
    ),
    "pair": Type(
        "tuple[int, str]",
        _forms("(0, '') ¦ (2, 'tea') ¦ (-1, 'a')"),
        _forms("($int, $str) ¦ ($pair[0] + 1, $pair[1])"),
        _forms("max($pair, $pair)"),
    ),
    "groups": Type(
        "dict[int, list[int]]",
        _forms("({0: [0]}) ¦ ({2: [3, 1], -1: [], 0: [5]})"),
        _forms("({$int: $ints}) ¦ ({0: $ints, 1: $ints}) ¦ ({?int: $ints for ?int in (0, 1)})"),
        _forms("dict($groups)"),
        _forms("({$int % 3: [$int]}) ¦ ({?int: [^int] for ?int in @ints})"),
        _forms("&groups.setdefault($int % 3, []).append($int) ¦ &groups[0].append($int) ¦ &groups[$int] = list(@ints)"),
    ),
    "tags": Type(
        "set[int]",
        _forms("({0}) ¦ ({3, -1, 10})"),
        _forms("($tags or $tags)"),
        _forms("(@tags | @tags) ¦ (@tags - @tags) ¦ @tags.intersection(@ints)"),
        _forms("({$int, $int}) ¦ set(@ints) ¦ ({^int for ?int in @ints})"),
        _forms("&tags.add($int) ¦ &tags.discard($int) ¦ &tags.remove($int) ¦ &tags |= {$int}"),
    ),
    "day": Type(
        "date",
        _forms("date(2024, 2, 28) ¦ date(1969, 12, 31)"),
        _forms("($day + timedelta(days=$int % 400)) ¦ ($day - timedelta(weeks=1))"),
        _forms("$day.replace(day=$int % 32) ¦ min($day, $day) ¦ date.fromisoformat(str($day))"),
    ),
    "data": Type(
        "dict[str, Any]",
        _forms("({'n': 0, 's': ''}) ¦ ({'s': 'a', 'n': -3, 'f': 1.0, 'l': [2, 'b'], 'd': {'b': False}, 'z': None})"),
        _forms("({'n': $int, 's': $str, 'l': $ints})"),
        _forms("json.loads(json.dumps(@data))"),
        _forms("({'n': $int, 's': $str, 'f': $float, 'l': [$maybe, $bool], 'd': {'b': $bool}})"),
        _forms("&data['n'] += $int ¦ &data['s'] = $str ¦ &data['l'].append($float) ¦ &data['d']['b'] = $maybe"),
    ),
}
SIMPLEST = {name: found.literals[0] for name, found in TYPES.items()}
FREQUENT = (*TYPES, "int", "int", "int", "int", "str", "str", "float", "bool", "ints", "ints")
"""The names of the types, each as often as it should be chosen."""
MUTABLE = (*(name for name, found in TYPES.items() if found.changes), "ints", "ints", "item")

AUGMENTED = {
    "int": _forms("&int += $int ¦ &int -= $int ¦ &int //= $int ¦ &int %= 5 ¦ &int += 1"),
    "float": _forms("&float += $float ¦ &float /= $int ¦ &float -= $int"),
    "str": _forms("&str += $str"),
    "decimal": _forms("&decimal += $decimal"),
}

LOOPS = _forms("""
    ?int in @ints ¦ ?int in @ints ¦ ?str in @strs ¦ ?item in $items ¦ ?str in @counts ¦ ?str, ?int in @counts.items()
    ?int in range($int % 4) ¦ ?int in range(3) ¦ ?int in range($int % 5, -1, -2) ¦ ?int in reversed(@ints)
    ?int, ?str in enumerate(@strs) ¦ ?int, ?item in enumerate($items, 1) ¦ ?str, ?int in zip(@strs, @ints)
    ?str in $str[:3] ¦ ?color in Color ¦ ?float in ($float, 0.5) ¦ ?int, ?ints in $groups.items()
    ?int, ?str in [$pair, $pair]
""")
"""What may follow `for`."""

PATTERNS = {
    "int": _forms("0 ¦ 1 | 2 ¦ -1 ¦ 3 | 10 | -7 ¦ ?int if ^bool"),
    "str": _forms("'' ¦ 'a' | 'tea' ¦ '12' ¦ ?str if ^bool"),
    "bool": _forms("True ¦ False"),
    "maybe": _forms("None ¦ 0 ¦ int(?int)"),
    "color": _forms("Color.RED ¦ Color.GREEN | Color.BLUE ¦ Color.BLUE if ^bool"),
    "ints": _forms("[] ¦ [?int] ¦ [?int, *_] ¦ [_, _, ?int]"),
    "pair": _forms("(0, _) ¦ (?int, 'tea') ¦ (_, ?str) if ^bool"),
    "data": _forms("{'n': 0} ¦ {'s': 'a', 'n': int(?int)} ¦ {'d': {'b': True}} ¦ {'l': [_, str(?str)]}"),
    "item": _forms("Item(count=0) ¦ Item(name='tea', count=?int) ¦ Item(name=?str) if ^bool"),
}
"""What may follow `case`, by the type of the subject."""

RAISED = _forms("PaymentError ¦ CardDeclined ¦ CardExpired ¦ Throttled ¦ SoldOut ¦ ValueError ¦ KeyError")
CAUGHT = _forms("""
    Exception ¦ Exception ¦ Exception ¦ PaymentError ¦ PaymentError ¦ CardDeclined ¦ CardExpired ¦ SoldOut ¦ LookupError
    KeyError ¦ IndexError ¦ ValueError ¦ ZeroDivisionError ¦ ArithmeticError ¦ OSError ¦ TimeoutError
    Throttled ¦ TypeError ¦ (CardDeclined, ValueError) ¦ (LookupError, RuntimeError, ZeroDivisionError)
""")
