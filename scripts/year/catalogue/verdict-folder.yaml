name: firm
