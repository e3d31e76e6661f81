"""What streams and topics have besides their records: settings, a layout, and an entry in the list."""
