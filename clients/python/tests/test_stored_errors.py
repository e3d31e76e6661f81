from picomq_client._worker.steps.stored_errors import error_to_document


def test_a_message_that_is_cut_ends_with_an_ellipsis():
    messages = [error_to_document(ValueError("x" * length))["message"] for length in (2000, 2001)]
    assert messages == ["x" * 2000, "x" * 1999 + "…"]
