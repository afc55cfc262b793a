"""One module for each format of package. Its function `build` takes a `Release`."""
