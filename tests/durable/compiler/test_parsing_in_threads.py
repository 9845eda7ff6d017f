"""The compiler reads a module while another thread parses too."""

import ast
import gc
import sys
import threading

from littlehorse.durable.analysis.sources import Module


def test_another_thread_parses_during_a_garbage_collection() -> None:
    other = threading.Thread(target=ast.parse, args=("1",))
    tester = threading.current_thread()

    def switch_threads(phase: str, details: object) -> None:
        is_parsing = threading.current_thread() is tester and sys._getframe(1).f_code is ast.parse.__code__
        if is_parsing and other.ident is None:
            other.start()
            other.join()

    source = "total = [1, 2, 3]\n" * (gc.get_threshold()[0] // 2)
    gc.callbacks.append(switch_threads)
    try:
        module = Module(source)
    finally:
        gc.callbacks.remove(switch_threads)
    assert other.ident is not None
    assert ast.unparse(module.tree) == source.strip()
