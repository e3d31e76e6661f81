"""The choice of a proxy, with the cases of the TypeScript client. No test here opens a connection."""

import json
import os
import urllib.parse

import pytest

from picomq_client._http.proxy_environment import proxy_for
from support.node import ROOT

TABLE = json.loads((ROOT / "test/client/http/proxy-cases.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: f"{case['url']} {case['environment']}")
def test_the_environment_chooses_the_route(case, monkeypatch):
    for variable in list(os.environ):
        if variable.lower().endswith("_proxy"):
            monkeypatch.delenv(variable)
    for variable, value in {"HTTP_PROXY": TABLE["proxy"], "HTTPS_PROXY": TABLE["proxy"], **case["environment"]}.items():
        monkeypatch.setenv(variable, value)
    is_direct = case["route"] == "direct" or case.get("directInPython", False)
    assert proxy_for(urllib.parse.urlsplit(case["url"])) == ("" if is_direct else TABLE["proxy"])
