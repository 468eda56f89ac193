"""The forms in which Ottla is packaged. Each module has `build(inputs)`, which returns the files that it has written."""
