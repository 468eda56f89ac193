#!/bin/bash
# Wrapper scripts call this entry point of apache/kafka, which prepares the JVM's truststore. Ottla has none.
exec "$@"
