"""Makes and checks the manual; see reference.py beside this folder."""
