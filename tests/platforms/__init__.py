"""The steps of `tests/other-platforms`. The function `check` of a step takes the `Builds`, an empty folder and the options."""
