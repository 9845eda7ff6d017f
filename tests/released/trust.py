"""Lets today's workers execute the code that a release has stored, although they may compile its source differently."""

import os
import subprocess
import sys

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.admin.workflow_code_pb2 import ListWfSpecCodeRequest, SignWfSpecCodeRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse.config import LHConfig
from littlehorse.durable.serving.trust import Trust
from littlehorse.model import SearchWfSpecRequest
from tests.support.driver import DEADLINE_SECONDS


def sign_with_key_file() -> None:
    """Signs all versions with the user's key file. The archives lack the file with which their release has signed."""
    with LHConfig() as config:
        call = calls_on(config.channel(), DEADLINE_SECONDS)
        for name in {id.name for id in config.stub().SearchWfSpec(SearchWfSpecRequest(limit=1000)).results}:
            for version in call(RPC.ListWfSpecCode, ListWfSpecCodeRequest(name=name)).versions:
                if version.HasField("code"):
                    signature = Trust.of(config, name).sign_code(version.header)
                    call(RPC.SignWfSpecCode, SignWfSpecCodeRequest(wf_spec_id=version.id, signature=signature))


def sign_with_code_key() -> None:
    """Follows the upgrade step for workers that trust no signature of the stored versions."""
    assert "LHC_CODE_KEY" in os.environ
    command = [os.path.join(os.path.dirname(sys.executable), "lh"), "workflows", "sign", "--yes"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-2000:]
