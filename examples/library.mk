# What is linked with LIBRARY depends on LINKED. So it is linked again if LIBRARY names that of another profile, also an older one.

LINKED := $(LIBRARY) $(BUILD)/linked-with

.PHONY: always
$(BUILD)/linked-with: always
	@mkdir -p $(@D)
	@echo '$(LIBRARY)' | cmp -s - $@ || echo '$(LIBRARY)' >$@
