# Nothing to set.
{}
