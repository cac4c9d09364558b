"""What would happen if a part of the cluster failed now. Method: docs/explanation/forecast.md."""
