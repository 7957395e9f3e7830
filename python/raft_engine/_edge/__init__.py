"""Between the public classes and the native part: requests on their way in, and callbacks on their way out."""
